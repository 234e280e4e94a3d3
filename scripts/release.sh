#!/usr/bin/env bash
# Commits and tags a release on main. It pushes nothing, and changes nothing if it fails.
#
#   scripts/release.sh VERSION "PUBLISHED..." DIR...
#
# The root module is tagged first, so that the modules in DIR can require that tag: unlike
# an untagged commit, it outranks every older tag. Then the nested modules in PUBLISHED are tagged.
# Works with bash 3.2.
#
# A release
#
#  1. On main, check that `make test-all lint cross controls bench-check` passes. The published speedups depend on the
#     machine. If only their check fails, measure them again with `make bench`.
#  2. Run `make release VERSION=vX.Y.Z`. Before the first tag, remove the sentences of README.md, CHANGELOG.md and
#     SECURITY.md that say that there is none.
#  3. Review its two commits, and run the `git push --atomic` command that it prints.
#  4. Set Previous in test/internal/versions/versions.go to the release, so that the rollout tests use it.
#
# Create version tags in no other way. Never move or delete a pushed tag, or rewrite main, because the module proxy
# keeps what it has served.
#
# A stray tag
#
# The go command selects the highest version, so a tag on an old commit can outrank the pins and break the nested
# modules. `make lint` fails for such a tag. If it has not been pushed, delete it and run `make pin`. Otherwise release
# a higher version; a retract directive does not help.
set -euo pipefail
unset CDPATH
cd "$(dirname "$0")/.."
. scripts/tags.sh

fail() {
	echo "scripts/release.sh: $*" >&2
	exit 1
}

[ $# -ge 3 ] || fail 'usage: VERSION "PUBLISHED..." DIR...'
version=$1
published=$2
shift 2

[[ $version =~ $version_syntax ]] || fail "VERSION is '$version'; write it as in VERSION=v0.2.0"
[ "$(git branch --show-current)" = main ] || fail "a release is made on main"
[ -z "$(git status --porcelain)" ] || fail "there are uncommitted changes"
grep -q '^## Unreleased$' CHANGELOG.md || fail "CHANGELOG.md has no heading '## Unreleased'"
tags=$version
for dir in $published; do
	tags="$tags $dir/$version"
done
for tag in $tags; do
	! has_tag "$tag" || fail "the tag $tag exists"
done

start=$(git rev-parse HEAD)
cache=$(mktemp -d)
undo() {
	rm -rf "$cache"
	git reset --quiet --hard "$start"
	for tag in $tags; do
		git update-ref -d "refs/tags/$tag"
	done
}
trap undo EXIT

changelog=$(awk -v heading="## ${version#v} - $(date -u +%F)" '{ print } /^## Unreleased$/ { print "\n" heading }' CHANGELOG.md)
printf '%s\n' "$changelog" >CHANGELOG.md
git commit --quiet --all --message "Release $version"
git tag --message "$version" "$version"
highest=$(root_tags | sed -n 1p)
[ "$highest" = "$version" ] || fail "the tag $highest outranks $version; choose a higher version"

# The usual module cache could have this version from a discarded attempt, whose checksum would
# end up in go.sum. It only supplies the dependencies.
GO=${GO:-go}
GOPROXY="file://$("$GO" env GOMODCACHE)/cache/download,$("$GO" env GOPROXY)" \
	GOFLAGS="$("$GO" env GOFLAGS) -modcacherw" GOMODCACHE=$cache scripts/modules.sh pin HEAD "$@"
git add --all
git commit --quiet --message "Require $version in the nested modules"
for dir in $published; do
	git tag --message "$dir/$version" "$dir/$version"
done

trap - EXIT
rm -rf "$cache"
echo "To publish the release: git push --atomic origin main $tags"
