#!/usr/bin/env bash
# Runs the programs of this folder against a broker: examples/languages/run.sh KELDA [LANGUAGE...]
#
# The commands are those of README.md, word for word, in a copy of this folder: the last line of a block runs the program,
# the lines before it generate and build. `tools/install languages` has installed what they need.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

kelda=$(realpath "${1:?name the kelda binary}")
shift
languages=("$@")
((${#languages[@]} > 0)) || languages=(go java python typescript cpp ruby)
export PATH=$PWD/.tools/venv/bin:$PWD/.tools/bin:$PATH
values=$'one anvil\ntwo buckets\nthree candles'
work=$(mktemp -d)
passed=0

finish() {
    local status=$?
    for process in ${busy:-} ${broker:-}; do
        kill "$process" 2>/dev/null || true
        wait "$process" 2>/dev/null || true
    done
    if ((status != 0)); then
        tail -n 20 "$work"/*.log >&2 || true
        echo "$passed passed, 1 failed"
    fi
    rm -rf "$work"
}
trap finish EXIT

# block LANGUAGE: its commands in README.md.
block() {
    sed -n "/^cd examples\/languages\/$1\$/,/^\`\`\`\$/{/^\`\`\`\$/d;p}" examples/languages/README.md
}

# run LANGUAGE ADDRESS: its program.
run() {
    local command
    command=$(block "$1" | tail -n 1)
    (cd "$work/examples/languages/$1" && timeout 60 bash -c "${command/127.0.0.1:8080/$2}")
}

# start_busy [unready]: busy.py before the broker.
start_busy() {
    exec {answers}< <(exec python examples/languages/busy.py "127.0.0.1:$port" "$@" 2>"$work/busy.log")
    busy=$!
    read -r busy_port <&"$answers"
}

# expect WHAT LANGUAGE ADDRESS OUTPUT: the program prints this and exits with 0.
expect() {
    local what=$1 language=$2 address=$3 output=$4 said
    said=$(run "$language" "$address") ||
        { echo "FAILED: $what: the program has failed" >&2; exit 1; }
    [[ $said == "$output" ]] || { printf 'FAILED: %s: the program has printed\n%s\n' "$what" "$said" >&2; exit 1; }
    passed=$((passed + 1))
    echo "ok: $what"
}

mkdir "$work/clients" "$work/examples"
cp clients/service-config.json "$work/clients"
cp -r proto "$work"
cp -r examples/languages "$work/examples"
for language in "${languages[@]}"; do
    [[ -n $(block "$language") ]] || { echo "FAILED: README.md has no commands for $language" >&2; exit 1; }
    (cd "$work" && bash -euo pipefail -c "$(block "$language" | head -n -1)") >"$work/build.log" 2>&1 ||
        { echo "FAILED: $language cannot be built" >&2; exit 1; }
done

port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
"$kelda" dev --ephemeral --port "$port" >"$work/broker.log" 2>&1 &
broker=$!
KELDA_SERVER=127.0.0.1:$port timeout 60 "$kelda" cluster health --wait --timeout 50s >/dev/null

for language in "${languages[@]}"; do
    expect "$language" "$language" "127.0.0.1:$port" "$values"
done

# Those with the service config get through to a busy broker too, and store nothing twice.
for language in "${languages[@]}"; do
    [[ $language == go || $language == java ]] || continue
    start_busy
    expect "$language retries" "$language" "127.0.0.1:$busy_port" "$values"$'\n'"$values"
    kill "$busy"

    start_busy unready
    said=$(run "$language" "127.0.0.1:$busy_port" 2>&1) || true
    [[ $said == *NOT_SERVING* ]] || { printf 'FAILED: %s ignores health checks:\n%s\n' "$language" "$said" >&2; exit 1; }
    passed=$((passed + 1))
    echo "ok: $language checks health"
    kill "$busy"
done

echo "$passed passed, 0 failed"
