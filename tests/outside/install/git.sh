#!/usr/bin/env bash
# Runs `cargo install --git` of docs/start/install.md on a repository outside the checkout: tests/outside/install/git.sh [release]
#
# It compiles Kelda's own crates without optimisation, and takes the other crates from the build of the tests. It adds the
# feature `tomorrow`, and keeps the binary for the rolling upgrades, which then need no build of their own. With
# `release`, it runs the command unchanged, which compiles everything.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
source tests/outside/install/support.sh
[[ $* =~ ^(release)?$ ]] || fail "usage: tests/outside/install/git.sh [release]"
unset BUILD_KELDA_COMMIT

work=$(mktemp -d)
# Cargo names its own copies of a repository after the end of the URL.
name=kelda-install-test-$$
touch "$work/started"
clean_up() {
    # Cargo assumes that the sources in its home never change, so the next run would take these builds for fresh ones.
    [[ -z ${CARGO_BUILD_BUILD_DIR:-} ]] ||
        find "$CARGO_BUILD_BUILD_DIR"/debug/build/kelda* -maxdepth 2 -name fingerprint -newer "$work/started" -exec rm -rf {} +
    rm -rf "$work" "${CARGO_HOME:-$HOME/.cargo}"/git/{db,checkouts}/"$name"-*
}
trap clean_up EXIT
snapshot "$work/$name" .

options=(--root "$work/root" --target-dir "$work/target")
if (($# == 0)); then
    # Only the intermediate files are shared, so target/debug/kelda stays as it is.
    export CARGO_BUILD_BUILD_DIR=${CARGO_TARGET_DIR:-$PWD/target}
    # The features that the tests add. Without them, cargo would compile all that depends on tokio again.
    options+=(--debug --features "tomorrow,kelda-client/tls,rustix/thread,tokio/test-util" --config "$PWD/.cargo/config.toml")
    for member in $(cargo tree --workspace --locked --edges normal --depth 0 | cut -d ' ' -f 1); do
        # No other build has 6 units, so these files never replace those of the checkout.
        options+=(--config "profile.dev.package.$member.opt-level=0" --config "profile.dev.package.$member.codegen-units=6")
    done
    export CARGO_INCREMENTAL=0
fi
# With --verbose, cargo also names the crates that the build of the tests has compiled already.
cargo() { command cargo "$@" "${options[@]}" --color=never --verbose; }

# Outside the checkout, rustup would choose its default.
RUSTUP_TOOLCHAIN=$(sed -n 's/^channel = "\(.*\)"/\1/p' rust-toolchain.toml)
export RUSTUP_TOOLCHAIN PATH=$work/root/bin:$PATH
(cd "$work" && URL=file://$work/$name documented cargo) 2>"$work/cargo.log" || fail "$(tail -n 30 "$work/cargo.log")"
ok "cargo install compiles $(grep -c Compiling "$work/cargo.log") crates"

# Cargo reads every Cargo.toml of the repository, and warns of a broken one and of two packages with one name.
expect "it has no warning about the repository" "" "$(grep '^warning' "$work/cargo.log" | grep -Ev 'yanked|toolchain implicitly')"
expect "it installs one program" kelda "$(ls "$work/root/bin")"
expect "--version names the commit" "kelda $(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml) ($(head_of "$work/$name"))" "$(kelda --version)"
quick_start "$PWD/tools/with-broker" kelda
(($# > 0)) || install "$work/root/bin/kelda" "$CARGO_BUILD_BUILD_DIR/debug/kelda-tomorrow"
