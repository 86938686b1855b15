#!/usr/bin/env bash
# The first process in the namespaces of packages.sh: mounts the overlay, and runs installed.sh in it.
set -euo pipefail
source tests/outside/install/support.sh
(($$ == 1)) || fail "start this test with tests/outside/install/packages.sh"
work=$1 version=$2
root=$work/memory/root

mount -t tmpfs tmpfs "$work/memory"
mkdir "$work"/memory/{upper,work,root}
mount -t overlay overlay -o "lowerdir=/,upperdir=$work/memory/upper,workdir=$work/memory/work" "$root"
mount -t proc proc "$root/proc"
# An empty /run also keeps the package's scripts from this machine's systemd.
for directory in dev run tmp; do mount -t tmpfs tmpfs "$root/$directory"; done
cp -a /dev/{null,zero,random,urandom,fd,stdin,stdout,stderr} "$root/dev"
cp -r "$work/files" "$root/run/install-test"
ip link set lo up

chroot "$root" env --chdir=/run/install-test tests/outside/install/installed.sh "$version"
