#!/usr/bin/env bash
# Runs the quick start and the examples against the jar, with a broker at $KELDA_SERVER. `make smoke` calls it.
set -euo pipefail
cd "$(dirname "$0")"
work=$(mktemp -d)
service=
trap '[[ -z $service ]] || kill -KILL "$service" 2>/dev/null; rm -rf "$work"' EXIT

fail() {
    echo "java smoke: $1" >&2
    exit 1
}

# has FILE PATTERN...
has() {
    for pattern in "${@:2}"; do
        grep -q -- "$pattern" "$1" || fail "no '$pattern' in: $(cat "$1")"
    done
}

# Waits until the service has printed a line.
await() {
    local deadline=$((SECONDS + 120))
    until grep -q -- "$1" "$work/service"; do
        kill -0 "$service" && ((SECONDS < deadline)) || fail "no '$1' in: $(cat "$work/service")"
        sleep 0.05
    done
}

for jar in target/kelda-client-*.jar; do jar tf "$jar"; done >"$work/files"
has "$work/files" META-INF/LICENSE io/kelda/v1/LogRecord.class io/kelda/v1/LogRecord.java io/kelda/client/Producer.html

# A user's class path: the jar and its required dependencies, without the optional ones.
mkdir "$work/lib"
cp build/kelda-client.jar target/lib/*.jar "$work/lib"
rm "$work"/lib/{lz4-java,zstd-jni,opentelemetry}-*.jar
path="$work/classes:$work/lib/*"
java="$JAVA -Dslf4j.internal.verbosity=ERROR"

awk '/^## Quick start/ { found = 1 } found && /^```/ { if (inside) exit; inside = 1; next } inside' README.md >"$work/QuickStart.java"
$JAVAC -cp "$work/lib/*" -d "$work/classes" "$work/QuickStart.java" examples/*.java

timeout 120 $java -cp "$path" QuickStart >"$work/quick"
has "$work/quick" '^ada: one anvil$'

timeout 120 $java -cp "$path" Tasks >"$work/bare" 2>&1 && fail "zstd worked without its library"
has "$work/bare" 'add the dependency com.github.luben:zstd-jni'

timeout 120 $java -cp "$path:$(echo target/lib/zstd-jni-*.jar)" Tasks >"$work/tasks"
has "$work/tasks" '^offset 0$' '^read one anvil$' '^resumed with order' '^billed 101$' '^shipped or rejected 101$' '^no topic java-missing$'

touch "$work/service"
PORT=0 $java -cp "$path" OrderService >"$work/service" 2>&1 &
service=$!
await '^listening on '
port=$(sed -n 's/^listening on //p' "$work/service")
exec {http}<>"/dev/tcp/127.0.0.1/$port"
printf 'POST /orders HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: 11\r\n\r\ntwo buckets' >&"$http"
timeout 120 cat <&"$http" >"$work/answer"
has "$work/answer" '^HTTP/1.1 201' '^stored at '
await '^shipped two buckets$'
kill -TERM "$service"
wait "$service" || (($? == 143)) || fail "the service did not end by SIGTERM"
service=
has "$work/service" '^stopped$'

echo "java smoke: 3 passed, 0 failed"
