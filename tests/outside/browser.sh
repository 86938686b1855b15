#!/usr/bin/env bash
# Lets a real browser open a page of another origin, which tries to use a broker: tests/outside/browser.sh KELDA
#
# tests/system/api/http/browsers.rs and tests/system/web/connect/origins.rs send what browsers are thought to send; this shows that they do.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

kelda=$(realpath "${1:?name the kelda binary}")
work=$(mktemp -d)
passed=0

stop() {
    [[ -z ${1:-} ]] || { kill "$1" 2>/dev/null; wait "$1" 2>/dev/null; } || true
}
finish() {
    local status=$?
    stop "${broker:-}"
    stop "${pages:-}"
    if ((status != 0)); then
        tail -n 20 "$work/broker.log" >&2 || true
        echo "$passed passed, 1 failed"
    fi
    rm -rf "$work"
}
trap finish EXIT

# A port that is free together with the one 1000 above it.
free_port() {
    python3 -c '
import random, socket
while True:
    port = random.randrange(10000, 30000)
    try:
        for at in (port, port + 1000):
            socket.socket().bind(("127.0.0.1", at))
        print(port)
        break
    except OSError:
        pass'
}

# expect WHAT WORDS TEXT
expect() {
    grep -qF -- "$2" <<<"$3" || { printf 'FAILED: %s\n  no "%s" in:\n%s\n' "$1" "$2" "$3" >&2; exit 1; }
    passed=$((passed + 1))
    echo "ok: $1"
}

port=$(free_port)
cluster_port=$(free_port)
page_port=$(free_port)
export KELDA_SERVER=127.0.0.1:$port

# start FLAG...: a broker, once it serves.
start() {
    "$kelda" dev --ephemeral --port "$port" --cluster-port "$cluster_port" "$@" >"$work/broker.log" 2>&1 &
    broker=$!
    until "$kelda" cluster status >/dev/null 2>&1; do
        kill -0 "$broker" 2>/dev/null || { echo "FAILED: the broker ended before it served" >&2; exit 1; }
        sleep 0.1
    done
}

# look URL: the page as it is once its scripts have run.
look() {
    timeout 60 chromium --headless --no-sandbox --disable-gpu --user-data-dir="$work/profile" --virtual-time-budget=20000 \
        --host-resolver-rules='MAP evil.example 127.0.0.1' --dump-dom "$1" 2>"$work/browser.log"
}

mkdir "$work/pages"
cat >"$work/pages/index.html" <<PAGE
<pre id="said"></pre><script>
// A field of a message, of text or of fields.
function field(number, value) {
    const bytes = typeof value == "string" ? new TextEncoder().encode(value) : value.flat();
    return [number * 8 + 2, bytes.length, ...bytes];
}
async function call(what, port, method, type, mode, message) {
    let outcome;
    try {
        const answer = await fetch("http://127.0.0.1:" + port + method,
            { method: "POST", mode, headers: { "content-type": type }, body: new Uint8Array([0, 0, 0, 0, message.length, ...message]) });
        outcome = answer.type + " " + answer.status;
    } catch (error) {
        outcome = "refused";
    }
    document.getElementById("said").textContent += what + ": " + outcome + "\n";
}
(async () => {
    const create = "/kelda.v1.TopicService/CreateTopic", join = "/kelda.internal.v1.PeerService/Join";
    await call("asked", $port, create, "application/grpc-web+proto", "cors", field(1, "asked"));
    await call("unasked", $port, create, "text/plain", "no-cors", field(1, "unasked"));
    const node = [field(2, "evil"), field(3, "evil.example:1"), field(4, "1"), field(5, "evil.example:2")];
    await call("joined", $((cluster_port + 1000)), join, "text/plain", "no-cors", field(2, node));
})();
</script>
PAGE
cat >"$work/pages/http.html" <<PAGE
<pre id="said"></pre><iframe name="sink"></iframe>
<form method="post" target="sink" action="http://127.0.0.1:$port/topics/orders"><input name="by" value="form"></form><script>
const node = "http://127.0.0.1:$port", topic = node + "/topics/orders";
const ended = (element) => new Promise((resolve) => { element.onload = element.onerror = resolve; });
onload = async () => {
    const body = JSON.stringify({ topic: "orders", recordSet: { records: [{ value: btoa("by=connect") }] } });
    const json = { method: "POST", headers: { "content-type": "application/json" }, body };
    document.forms[0].submit();
    await Promise.allSettled([
        ended(document.querySelector("iframe")),
        ended(Object.assign(new Image(), { src: topic })),
        fetch(topic, { mode: "no-cors" }),
        fetch(topic, { method: "POST", mode: "no-cors", body: "by=simple" }),
        fetch(node + "/kelda.v1.ProduceService/Produce", json),
    ]);
    document.getElementById("said").textContent = "all sent".toUpperCase();
};
</script>
PAGE
python3 -m http.server --bind 127.0.0.1 --directory "$work/pages" "$page_port" >/dev/null 2>&1 &
pages=$!
until python3 -c "import socket; socket.create_connection(('127.0.0.1', $page_port))" 2>/dev/null; do sleep 0.1; done

start
said=$(look "http://127.0.0.1:$page_port/")
expect "a page of another origin cannot call" "asked: refused" "$said"
expect "nor can one that does not wait for an answer" "joined: " "$said"
expect "it has created no topic" '[]' "$("$kelda" topic list -o json | tr -d ' \n')"
expect "it has added no node" '"node_count": 1' "$("$kelda" cluster status -o json)"
expect "a name that was made to point here is refused" "--allowed-hosts" "$(look "http://evil.example:$port/cluster/status")"
expect "an address is not" '"ready":true' "$(look "http://127.0.0.1:$port/cluster/status")"
"$kelda" topic create orders >/dev/null
expect "a page tries a form, an image, simple requests and Connect" "ALL SENT" "$(look "http://127.0.0.1:$page_port/http.html")"
metrics=$(curl -fsS "$KELDA_SERVER/metrics")
expect "none became a call" "calls: 0" "calls: $(grep -cE '(Produce|Consume)Service' <<<"$metrics")"
stop "$broker"

start --allowed-origins "http://127.0.0.1:$page_port"
expect "a page that was let in can call" "asked: cors 200" "$(look "http://127.0.0.1:$page_port/")"
expect "it has created a topic" '"asked"' "$("$kelda" topic list -o json)"
"$kelda" topic create orders >/dev/null
look "http://127.0.0.1:$page_port/http.html" >/dev/null
for way in form simple connect; do
    expect "it has produced: $way" "by=$way" "$(curl -fsS "$KELDA_SERVER/topics/orders?from=earliest")"
done

echo "$passed passed, 0 failed"
