#!/usr/bin/env bash
# Builds a tiny program with cli/build.rs in each kind of checkout, and checks the commit that it names.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
source tests/outside/install/support.sh
unset BUILD_KELDA_COMMIT CARGO_TARGET_DIR CARGO_BUILD_BUILD_DIR
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

snapshot "$work/clone" cli/build.rs cli/.gitattributes rust-toolchain.toml
cd "$work"
mkdir clone/cli/src
printf '[package]\nname = "probe"\nversion = "1.2.3"\nedition = "2024"\n[workspace]\n' >clone/cli/Cargo.toml
echo 'fn main() { println!(env!("VERSION_WITH_COMMIT")) }' >clone/cli/src/main.rs
git -C clone add cli
commit clone

run() { (cd "$1/cli" && cargo run --offline --color=never 2>"$work/cargo.log"); }

# names WHAT DIRECTORY COMMIT
names() {
    expect "$1" "1.2.3 ($3)" "$(run "$2" || cat cargo.log)"
    run "$2" >/dev/null
    ! grep Compiling cargo.log || fail "$1: the next build compiles again"
}

names "a clone names its commit" clone "$(head_of clone)"
commit clone
names "and the next one" clone "$(head_of clone)"
git -C clone pack-refs --all
names "also from a packed branch" clone "$(head_of clone)"
commit clone
names "and the commit after that" clone "$(head_of clone)"

git -C clone worktree add --quiet -b topic/one ../worktree
commit worktree
names "a worktree names its own commit" worktree "$(head_of worktree)"
git -C worktree checkout --quiet --detach HEAD~2
names "also without a branch" worktree "$(head_of worktree)"

git -C clone archive --prefix=archive/ HEAD | tar -x
names "an archive names the commit that it was made from" archive "$(head_of clone)"

cp -a worktree clone/copy
rm clone/copy/.git
touch clone/copy/cli/build.rs
names "a copy does not name the commit of a repository around it" clone/copy "unknown commit"
BUILD_KELDA_COMMIT=0123456789abcdef names "the variable names its commit" clone/copy 0123456789ab
! BUILD_KELDA_COMMIT=main run clone/copy || fail "the variable takes a name that is not a hash"
grep -q "BUILD_KELDA_COMMIT is \"main\"" cargo.log || fail "$(<cargo.log)"
ok "a variable without a hash is refused"
