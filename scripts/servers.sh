#!/usr/bin/env bash
# Downloads servers for the tests with apt and unpacks them under
# .bin/servers. It needs no privileges and writes nothing outside .bin.
#
#   scripts/servers.sh NAME...
#
# NAME is redis-6.0, redis-7.0, redis-8.0, valkey-8.1, valkey-9, postgresql or prometheus.
# The programs end up in .bin/servers/NAME/bin. Each server brings the libraries and the
# dynamic loader of its own Debian release, so it does not depend on the host's release.
#
# Those names require Debian, except that prometheus also works on Ubuntu. So does the name redis, which
# stands for any server that make test can use. It unpacks nothing if such a server is installed.
set -euo pipefail
unset CDPATH

bin=$(cd "$(dirname "$0")/.." && pwd -P)/.bin
keyring=/usr/share/keyrings/debian-archive-keyring.gpg

fail() {
	echo "scripts/servers.sh: $*" >&2
	exit 1
}

# is_recent reports whether the program $1 is Redis or Valkey in version 7.0 or newer.
is_recent() {
	"$1" --version 2>/dev/null | grep -E ' v=([7-9]|[1-9][0-9])\.' >/dev/null
}

# mirrors prints the repositories from which the host gets its own release.
mirrors() (
	. /etc/os-release
	apt-get indextargets --no-release-info -o "Dir::Cache=$work/cache" --format '$(REPO_URI) $(RELEASE)' \
		'Identifier: Packages' 'Component: main' |
		awk -v releases="^(${VERSION_CODENAME:-sid}|(old|un)?stable|testing|sid)\$" \
			'$2 ~ releases && !seen[$1]++ { print $1 }'
)

# private_apt runs apt-get on the state in $work.
private_apt() {
	apt-get -qq -c "$work/apt.conf" "$@"
}

# update_index downloads the package index of the Debian release $1, or for "host" those of the host's own
# sources. The host's proxy settings apply. Its hooks do not, because they modify the system.
update_index() {
	local release=$1 mirror
	mkdir -p "$work/lists/partial" "$work/cache/archives/partial" "$work/empty"
	touch "$work/status"
	cat >"$work/apt.conf" <<-EOF
		#clear APT::Update;
		#clear APT::Default-Release;
		#clear APT::Architectures;
		#clear AptCli::Hooks;
		APT::Sandbox::User "root";
		Acquire::Languages "none";
		Acquire::Retries "2";
		Dir::Cache "$work/cache";
		Dir::Log "$work";
		Dir::State "$work";
		Dir::State::status "$work/status";
	EOF
	if [ "$release" = host ]; then
		private_apt update || true # a broken source matters only if the package is then missing
		return
	fi
	[ -r "$keyring" ] || fail "downloading a server of Debian $release requires Debian"
	cat >>"$work/apt.conf" <<-EOF
		Dir::Etc::Preferences "$work/preferences";
		Dir::Etc::PreferencesParts "$work/empty";
		Dir::Etc::SourceList "$work/sources.list";
		Dir::Etc::SourceParts "$work/empty";
	EOF
	for mirror in $(mirrors); do
		echo "deb [signed-by=$keyring target=Packages] $mirror $release main" >"$work/sources.list"
		if private_apt update -o APT::Update::Error-Mode=any; then
			return
		fi
	done
	fail "no repository in the host's apt sources provides Debian $release"
}

# extract unpacks the package $1 and the libraries that it needs into $work/root.
# It omits Perl and PostgreSQL's JIT compiler, which are large and not used.
extract() {
	local package=$1 packages archive
	packages=$(private_apt install --simulate --no-install-recommends "$package" |
		awk '$1 == "Inst" { print $2 }' |
		grep -E "^(lib|lua-|zlib|$package\$|(redis|valkey)-tools|promtool)" |
		grep -vE 'perl|^libllvm|^libz3|^libc-')
	(cd "$work" && private_apt download $packages)
	for archive in "$work"/*.deb; do
		dpkg-deb --extract "$archive" "$work/root"
	done
	rm -rf "$work/root/usr/share/"{doc,locale,man}
}

# wrap writes bin/PROGRAM, a script that runs the program at the path $1 with the
# unpacked libraries. The script uses relative paths, so the tree can be moved.
wrap() (
	program=$1
	cd "$work/root"
	loader=$(find . -type f -path '*-linux-*' -name 'ld*.so*' -print -quit)
	triplet=$(basename "$(dirname "$loader")")
	wrapper=bin/$(basename "$program")
	mkdir -p bin
	# initdb runs the postgres in its own directory, so that must be the wrapper too.
	mv "$program" "$program.real"
	cat >"$wrapper" <<-EOF
		#!/bin/sh
		export LC_ALL=C # the host's locale files may not suit this libc
		self=\$(readlink -f "\$0")
		root=\${self%/bin/*}
		exec "\$root/$loader" --library-path "\$root/lib/$triplet:\$root/usr/lib/$triplet" \\
		  "\$root/$program.real" "\$@"
	EOF
	chmod 755 "$wrapper"
	ln -sr "$wrapper" "$program"
	"$wrapper" --version
)

# unpack NAME RELEASE PACKAGE PROGRAM... creates .bin/servers/NAME unless it has all those programs.
# The directory appears only after all of its programs have run.
unpack() {
	local name=$1 release=$2 package=$3 program
	shift 3
	for program in "$@"; do
		[ -e "$bin/servers/$name/bin/${program##*/}" ] || rm -rf "$bin/servers/$name"
	done
	[ ! -d "$bin/servers/$name" ] || return 0
	command -v apt-get >/dev/null || fail "$name: downloading a server requires apt-get"
	echo "$name: unpacking $package ($release release) into .bin/servers"
	umask 022
	mkdir -p "$bin/servers"
	work=$(mktemp -d "$bin/apt.XXXXXX")
	trap 'rm -rf "$work"' EXIT
	update_index "$release"
	extract "$package"
	for program in "$@"; do
		wrap "$program"
	done
	mv -T "$work/root" "$bin/servers/$name"
}

# any_release prints the release for a package whose version does not matter. On Debian, the host's own
# may be too old, for example with Redis 6.
any_release() {
	if grep -qsx 'ID=debian' /etc/os-release; then
		echo trixie
	else
		echo host
	fi
}

# obtain_any unpacks a Redis, unless a suitable server is installed.
obtain_any() {
	if is_recent redis-server || is_recent valkey-server; then
		return
	fi
	unpack redis "$(any_release)" redis-server usr/bin/redis-server
	if ! is_recent "$bin/servers/redis/bin/redis-server"; then
		rm -rf "$bin/servers/redis"
		fail "the host's apt sources have no Redis 7.0 or newer; add Redis's own apt repository to them"
	fi
}

obtain() {
	case $1 in
	redis) obtain_any ;;
	redis-6.0) unpack "$1" bullseye redis-server usr/bin/redis-{server,cli} ;;
	redis-7.0) unpack "$1" bookworm redis-server usr/bin/redis-{server,cli} ;;
	redis-8.0) unpack "$1" trixie redis-server usr/bin/redis-{server,cli} ;;
	valkey-8.1) unpack "$1" trixie valkey-server usr/bin/valkey-{server,cli} ;;
	valkey-9) unpack "$1" forky valkey-server usr/bin/valkey-{server,cli} ;;
	postgresql) unpack "$1" trixie postgresql-17 usr/lib/postgresql/17/bin/{initdb,postgres} ;;
	prometheus) unpack "$1" "$(any_release)" prometheus usr/bin/{prometheus,promtool} ;;
	*) fail "unknown server $1" ;;
	esac
}

# Each server has its own process, so that one failure does not stop the others.
pids=
for name in "$@"; do
	obtain "$name" &
	pids="$pids $!"
done
status=0
for pid in $pids; do
	wait "$pid" || status=1
done
exit "$status"
