#!/usr/bin/env bash
# Runs docs/use/grpc.md, or another page, word for word against a new broker: tools/with-broker KELDA tests/outside/cookbook.sh [PAGE]
#
# Each block `sh` is a recipe. It must print the block `text` that follows it, or nothing. There, … is any text within a line.
# Blocks `diagram` and `proto` are not run. Any other kind is an error, so that no recipe is skipped by mistake.
# No -e, -u or pipefail: the recipes run in this shell, and the shell of a reader has none of them.
page_name=${1:-docs/use/grpc.md}
page=$(dirname "$(realpath "${BASH_SOURCE[0]}")")/../../$page_name
: "${KELDA_SERVER:?name the broker}"
scratch=$(mktemp -d) && cd "$scratch" || exit 1
trap 'rm -rf "$scratch"' EXIT

# The files of a recipe are named after its line.
awk '
    $0 == "```" { file = "" }
    file { print > file }
    $0 == "```sh" { recipe = sprintf("%04d", NR); file = recipe ".sh" }
    $0 == "```text" { file = recipe ".shown" }
' "$page" || exit 1
recipes=(*.sh)
((${#recipes[@]} == $(grep -c '^```' "$page") / 2 - $(grep -cxE '```(text|diagram|proto)' "$page"))) ||
    { echo "FAILED: $page_name has a block that is not sh, text, diagram or proto" >&2; exit 1; }

# matches SHOWN PRINTED
matches() {
    local pattern
    pattern=$(sed 's/[][\.*^$(){}?+|]/\\&/g; s/…/[^[:cntrl:]]*/g' <<<"$1")
    [[ $2 =~ ^$pattern$ ]]
}

for recipe in "${recipes[@]}"; do
    touch "${recipe%.sh}.shown"
    source "./$recipe" >printed 2>&1 </dev/null
    if ! matches "$(<"${recipe%.sh}.shown")" "$(<printed)"; then
        echo "FAILED: $page_name:$((10#${recipe%.sh})) shows (-) other output than it prints (+)" >&2
        diff -u "${recipe%.sh}.shown" printed | tail -n +3 >&2
        exit 1
    fi
done
echo "${#recipes[@]} passed, 0 failed"
