#!/usr/bin/env bash
# Runs docker-compose.yml on a real engine: tests/outside/compose/run.sh [KELDA]
#
# The image gets the binary KELDA; with IMAGE_BINARY=source, the Dockerfile compiles its own. This part prepares everything
# that needs the network. The rest runs in namespaces, with an engine of its own, so that the images, ports and firewall
# rules of this machine stay as they are.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
source tests/outside/compose/support.sh

kelda=$(realpath -m "${1:-target/release/kelda}")
[[ -x $kelda ]] || fail "there is no $kelda: run cargo build --release -p kelda-cli, or name another kelda binary"
export IMAGE_BINARY=${IMAGE_BINARY:-prebuilt}

rust=$(sed -n 's/^channel = "\(.*\)"/\1/p' rust-toolchain.toml)
grep -q "^FROM docker.io/library/rust:$rust-" Dockerfile || fail "the Dockerfile must use Rust $rust, as rust-toolchain.toml does"
! grep -qi '^ *ONBUILD' Dockerfile || fail "the Dockerfile must not use ONBUILD, which podman and buildah drop"

isolated=(unshare --net --mount --pid --mount-proc --kill-child)
"${isolated[@]}" true 2>/dev/null || skip "its engine needs Linux, root and the right to create namespaces"
tools/install docker kcat

work=$(mktemp -d)
cgroup=kelda-compose-$$
finish() {
    # The end of the first process of a PID namespace ends all others, and with them the mounts and networks.
    jobs -rp | xargs -r kill -9
    wait 2>/dev/null
    wait_for "nothing is left of the engine" remove_leftovers >/dev/null
}
remove_leftovers() {
    local directory
    for directory in /sys/fs/cgroup/{,*/}"$cgroup"; do
        [[ ! -d $directory ]] || find "$directory" -depth -type d -delete || return 1
    done
    rm -rf --one-file-system "$work"
}
trap finish EXIT

# The release of this machine, since the binary is linked against its C library.
suite=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)

# debian DIRECTORY OPTION...: a root filesystem in place of a base image, so that the test needs no registry.
debian() {
    debootstrap --variant=minbase "${@:2}" "$suite" "$1" >"$work/debootstrap.log" 2>&1 ||
        fail "debootstrap: $(tail -n 5 "$work/debootstrap.log")"
    # Inside a container, debootstrap makes this a link, on which BuildKit cannot mount.
    [[ ! -L $1/proc ]] || rm "$1/proc"
}

base=$PWD/.tools/base-$suite.tar
if [[ ! -f $base ]]; then
    # Only unpacks the packages: configuring them takes longer than that, and the image does not need it.
    debian "$work/base" --foreign
    tar -C "$work/base" -cf "$base.$$" --exclude=./var/{cache,lib}/apt --exclude=./usr/share/{doc,locale,man} .
    mv "$base.$$" "$base"
    ok "a base image is bootstrapped"
fi
ln -s "$base" "$work/debian.tar"

if [[ $IMAGE_BINARY == source ]]; then
    debian "$work/rust" --include=gcc,libc6-dev
    cp -a "$(rustc --print sysroot)"/{bin,lib} "$work/rust/usr/local"
    mkdir "$work/rust/.cargo"
    cargo vendor --locked "$work/rust/crates" | sed "s|$work/rust||" >"$work/rust/.cargo/config.toml"
    tar -C "$work/rust" -cf "$work/rust.tar" .
else
    ln -s "$base" "$work/rust.tar"
fi

# A copy, whose directory gives the Compose project the name that the docs assume.
mkdir -p "$work/kelda/dist"
git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x -C "$work/kelda"
# The least of a repository that names a commit.
mkdir "$work/kelda/.git"
git rev-parse HEAD >"$work/kelda/.git/HEAD"
strip -o "$work/kelda/dist/kelda" "$kelda"
chmod 755 "$work/kelda/dist/kelda"

cd "$work/kelda"
# In the background, because unshare ignores signals while it waits. Without the environment, which may name another engine.
env -i PATH="$PWD/dist:$PATH" HOME="$work" CI="${CI:-}" IMAGE_BINARY="$IMAGE_BINARY" \
    "${isolated[@]}" tests/outside/compose/engine.sh "$work" "$cgroup" &
wait $!

# cluster.sh has left the files that the Dockerfile sees. Cargo loads the workspace from them, and they have all of each crate.
cd - >/dev/null
cargo metadata --no-deps --format-version 1 --manifest-path "$work/context/Cargo.toml" >/dev/null
for crate in $(cargo tree --locked -p kelda-cli --edges normal,build --prefix none | sed -n "s|.*($PWD/\([^)]*\)).*|\1|p" | sort -u) proto; do
    diff -r "$work/kelda/$crate" "$work/context/$crate" || fail ".dockerignore holds back files of $crate"
done
ok "the context has the sources of the binary"
