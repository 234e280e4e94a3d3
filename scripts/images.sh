#!/usr/bin/env bash
# Makes the images that the integration tests run their servers in, from
# Debian's packages, for machines that cannot pull images:
#
#   redlock-test:forky     Valkey 9
#   redlock-test:trixie    Redis 8.0 and Valkey 8.1
#   redlock-test:bookworm  Redis 7.0
#   redlock-test:bullseye  Redis 6.0
#
# An image that exists is left alone. Needs Docker, debootstrap and root; all are
# built at once, in a minute or more. With --pull, the images of Redis and Valkey
# themselves are pulled instead where that works.
set -euo pipefail

pull=${1:-}

fail() {
	echo "scripts/images.sh: $*" >&2
	exit 1
}

exists() {
	docker image inspect "$1" >/dev/null 2>&1
}

# pulled reports whether all of the named images are there, and pulls them first
# if it was asked to.
pulled() {
	local image
	[ "$pull" = --pull ] || return 1
	for image in "$@"; do
		exists "$image" || docker pull -q "$image" 2>/dev/null || return 1
	done
}

# bootstrap installs the Debian release $1 with the packages $2 in the directory $3.
bootstrap() {
	local archive
	if [ "$1" != forky ]; then
		debootstrap --variant=minbase --include="$2" "$1" "$3"
		return
	fi
	# This release is newer than the host's debootstrap and still changes, so its
	# packages are only unpacked. That is faster, and runs none of their scripts.
	debootstrap --foreign --variant=minbase --include="$2" "$1" "$3" "" sid || return
	for archive in "$3"/var/cache/apt/archives/*.deb; do
		dpkg-deb --fsys-tarfile "$archive" | tar -C "$3" -x --keep-directory-symlink || return
	done
}

# build makes redlock-test:$1 with the packages $2 of the Debian release $1,
# unless the images that follow can be had. It is a process of its own.
build() (
	suite=$1 packages=$2 image=redlock-test:$1
	shift 2
	if exists "$image"; then
		echo "$image exists"
		exit
	fi
	if pulled "$@"; then
		echo "$image is not needed: $* can be pulled"
		exit
	fi
	command -v debootstrap >/dev/null || fail "$image: debootstrap is missing (apt-get install debootstrap)"
	[ "$(id -u)" = 0 ] || fail "$image: debootstrap needs root"
	echo "$image: building with $packages"
	rootfs=$(mktemp -d)
	trap 'rm -rf "$rootfs"' EXIT
	log=$rootfs.log
	if ! bootstrap "$suite" "$packages" "$rootfs" >"$log" 2>&1; then
		tail -n 20 "$log" >&2
		fail "$image: debootstrap failed; its log is $log"
	fi
	rm -rf "$rootfs"/var/cache/apt/* "$rootfs"/var/lib/apt/lists/* "$log"
	tar -C "$rootfs" -c . | docker import - "$image" >/dev/null
	echo "$image is ready"
)

[ "$(uname)" = Linux ] || fail "the tests use containers on Linux only"
command -v docker >/dev/null || fail "docker is missing"
docker info >/dev/null 2>&1 || fail "the Docker daemon does not answer"
build trixie redis-server,valkey-server redis:8.0 valkey/valkey:8.1 &
builds=$!
build forky valkey-server valkey/valkey:9 &
builds="$builds $!"
build bookworm redis-server redis:7.0 &
builds="$builds $!"
build bullseye redis-server redis:6.0 &
builds="$builds $!"
status=0
for build in $builds; do
	wait "$build" || status=1
done
exit "$status"
