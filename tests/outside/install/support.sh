# shellcheck shell=bash
# Functions for the scripts of this directory.
source tests/outside/compose/support.sh

# documented NAME: runs the block after the mark NAME of docs/start/install.md word for word.
documented() {
    local commands
    commands=$(sed -n "/^<!-- install-test: $1 -->/,/^\`\`\`$/p" "$REPOSITORY/docs/start/install.md" | sed '1,2d;$d')
    [[ -n $commands ]] || fail "docs/start/install.md has lost the mark $1"
    eval "$commands"
}

# quick_start COMMAND...: runs the README's commands that produce and consume, as arguments of COMMAND.
quick_start() {
    local commands output
    commands=$(awk -v RS='```' '/^sh\n/ && /kelda produce/ {print substr($0, 4); exit}' "$REPOSITORY/README.md")
    # In the checkout, their first line would find the binary of `make run`.
    output=$(cd / && "$@" timeout 60 sh -ec "$commands")
    expect "the quick start works with $(command -v kelda)" $'hello\nworld' "$(tail -n 2 <<<"$output")"
}

# snapshot DIRECTORY PATH...: a new repository whose one commit has these files as they are now, committed or not.
snapshot() {
    git init --quiet --initial-branch=main "$1"
    git ls-files -z --cached --others --exclude-standard -- "${@:2}" |
        tar -c --null --ignore-failed-read -T - | tar -x -C "$1"
    git -C "$1" add --all --force
    commit "$1"
}

# commit REPOSITORY
commit() {
    git -C "$1" -c user.name=Test -c user.email=test@example.com -c commit.gpgsign=false \
        commit --quiet --no-verify --allow-empty --message=Test
}

# head_of REPOSITORY: its commit, as --version shows it.
head_of() { git -C "$1" rev-parse HEAD | cut -c -12; }

REPOSITORY=$PWD
