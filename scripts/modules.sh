#!/usr/bin/env bash
# Maintains the go.mod and go.sum files of the modules in the directories DIR.
#
#   scripts/modules.sh pin COMMIT DIR...   require the root module at COMMIT, then tidy
#   scripts/modules.sh tidy DIR...         go mod tidy
#   scripts/modules.sh check DIR...        check the pins against the tags, report old ones, then go mod tidy -diff
#
# The root module is read from this repository, so its commits and tags need not be pushed.
# Works with bash 3.2.
set -euo pipefail
unset CDPATH
cd "$(dirname "$0")/.."
. scripts/tags.sh

GO=${GO:-go}
export GOWORK=off
root_module=$("$GO" list -m)

fail() {
	echo "scripts/modules.sh: $*" >&2
	exit 1
}

has_history() {
	[ "$(git rev-parse --is-shallow-repository 2>/dev/null)" = false ]
}

# resolve_locally makes the go command fetch the root module from the history of
# HEAD and the tags. It serves a mirror, because go searches only branches and HEAD may
# be detached. Without the full history, the go command uses the network as usual.
resolve_locally() {
	has_history || return 0
	mirror=$(mktemp -d)
	trap 'rm -rf "$mirror"' EXIT
	git --git-dir="$mirror" init --quiet --bare --initial-branch=main
	git rev-parse --path-format=absolute --git-path objects >"$mirror/objects/info/alternates"
	git --git-dir="$mirror" fetch --quiet --no-tags "$PWD" HEAD:refs/heads/main 'refs/tags/v*:refs/tags/v*'
	local index=${GIT_CONFIG_COUNT:-0}
	export "GIT_CONFIG_KEY_$index=url.file://$mirror.insteadOf"
	export "GIT_CONFIG_VALUE_$index=https://$root_module"
	export GIT_CONFIG_COUNT=$((index + 1))
	export GONOPROXY=$root_module,$("$GO" env GONOPROXY)
	export GONOSUMDB=$root_module,$("$GO" env GONOSUMDB)
}

# version_of prints the version that the go command gives to a commit: its tag, or a
# pseudo-version just above the highest tag in its history. The go command itself may
# answer from its cache. See https://go.dev/ref/mod#pseudo-versions.
version_of() {
	local commit=$1 base suffix
	base=$(root_tags --merged "$commit" | sed -n 1p)
	suffix=$(TZ=UTC git log -1 --no-show-signature --format=%cd --date=format-local:%Y%m%d%H%M%S "$commit")-${commit:0:12}
	if [ -z "$base" ]; then
		echo "v0.0.0-$suffix"
	elif [ "$(git rev-parse "refs/tags/$base^{commit}")" = "$commit" ]; then
		echo "$base"
	elif [[ $base == *-* ]]; then
		echo "$base.0.$suffix"
	else
		echo "${base%.*}.$((${base##*.} + 1))-0.$suffix"
	fi
}

# commit_of is the inverse of version_of.
commit_of() {
	if [[ $1 =~ [-.][0-9]{14}-([0-9a-f]{12})$ ]]; then
		echo "${BASH_REMATCH[1]}"
	else
		echo "refs/tags/$1"
	fi
}

# check_rank fails if a tag outranks a version of the root module but lacks its commit.
# The go command selects the higher version, so users would get code that is too old.
# A retract directive does not help, because it is read only from the highest version. If a pushed
# tag is in the history of main and a release must wait, make pin writes versions that outrank it.
check_rank() {
	local version=$1 commit base tag
	commit=$(commit_of "$version")
	if [[ $version =~ ^v0\.0\.0-[0-9]{14}- ]]; then
		base=
	elif [[ $version =~ ^(v[0-9]+\.[0-9]+)\.([0-9]+)-0\.[0-9]{14}- ]]; then
		base=${BASH_REMATCH[1]}.$((BASH_REMATCH[2] - 1))
	elif [[ $version =~ ^(.*)\.0\.[0-9]{14}- ]]; then
		base=${BASH_REMATCH[1]}
	else
		base=$version
	fi
	[ -z "$base" ] || has_tag "$base" || fail "$version needs the tag $base; run git fetch --tags"
	for tag in $(root_tags); do
		[ "$tag" != "$base" ] || break
		git merge-base --is-ancestor "$commit" "refs/tags/$tag" ||
			fail "the tag $tag outranks the required $version but lacks its code; see \"A stray tag\" in scripts/release.sh"
	done
}

# report_lag prints how many commits of the library the pin of a module lacks. That is no
# failure, because a change must be on main before it can be pinned.
report_lag() {
	local dir=$1 version=$2 file count
	local library=('*.go' '*.lua' go.mod ':!*_test.go' ':!*/testdata/*' ':!internal/testing' ':!examples')
	! grep -q "$root_module =>" "$dir/go.mod" || return 0 # it always uses the checkout
	for file in $(git ls-files '*/go.mod'); do
		library+=(":!${file%go.mod}")
	done
	count=$(git rev-list --count --no-merges "$(commit_of "$version")..HEAD" -- "${library[@]}") || return 0
	[ "$count" = 0 ] || echo "$dir: the pin lacks $count of the library's commits; run make pin once they are on main"
}

# check_versions compares the pins and the changelog with the tags, and the pins with the library.
# A version that only the changelog names invites a tag on an old commit.
check_versions() {
	local dir version
	has_history || return 0
	for dir in "$@"; do
		version=$(awk -v module="$root_module" '{ sub(/^require /, "") } $1 == module { print $2 }' "$dir/go.mod")
		[ -n "$version" ] || continue
		check_rank "$version"
		report_lag "$dir" "$version"
	done
	for version in $(sed -n 's/^## \[\{0,1\}v\{0,1\}\([0-9]*\.[0-9]*\.[^] ]*\).*/v\1/p' CHANGELOG.md); do
		has_tag "$version" || fail "CHANGELOG.md names $version, which has no tag; run git fetch --tags, or leave the heading to make release"
	done
}

pin() {
	local commit version dir
	commit=$(git rev-parse --quiet --verify "$1^{commit}") || fail "'$1' is not a commit"
	git merge-base --is-ancestor "$commit" main || fail "$1 is not on main, so its hash may change; merge it first"
	git merge-base --is-ancestor "$commit" HEAD || fail "$1 is not on this branch; rebase first"
	shift
	version=$(version_of "$commit")
	check_rank "$version"
	for dir in "$@"; do
		"$GO" -C "$dir" mod edit -require="$root_module@$version"
		echo "$dir requires $version"
	done
}

action=${1:-}
flags=
case $action in
pin)
	pin "${@:2}"
	shift
	;;
tidy) ;;
check)
	check_versions "${@:2}"
	flags=-diff
	;;
*) fail "usage: pin COMMIT DIR... | tidy DIR... | check DIR..." ;;
esac
shift

resolve_locally
failed=
for dir in "$@"; do
	"$GO" -C "$dir" mod tidy $flags || failed="$failed $dir"
done
[ -z "$failed" ] || fail "not tidy:$failed (see make tidy and make pin in CONTRIBUTING.md)"
