#!/usr/bin/env bash
# Runs curl, grpcurl and testssl.sh against a node with the secrets of `kelda init`: tests/outside/tls.sh KELDA
set -euo pipefail

kelda=$(realpath "${1:?name the kelda binary}")
work=$(mktemp -d)
cd "$work"
export XDG_CONFIG_HOME=$work no_proxy=127.0.0.1

finish() {
    if [[ -n ${broker:-} ]]; then
        kill "$broker" 2>/dev/null || true
        wait "$broker" 2>/dev/null || true
    fi
    rm -rf "$work"
}
trap finish EXIT

fail() {
    printf 'FAILED: %s\n' "$1" >&2
    tail -n 20 broker.log >&2
    exit 1
}

# says PATTERN COMMAND...: the command prints the pattern, whether it succeeds or not.
says() {
    local pattern=$1 output
    shift
    output=$("$@" 2>&1) || true
    grep -qE -- "$pattern" <<<"$output" || fail "$* printed no '$pattern', but: $output"
}

start() {
    local directory port
    for directory in own other; do
        "$kelda" init "$directory" --host 127.0.0.1 --no-context >/dev/null
        "$kelda" secrets client-cert "$directory" app --out-dir "$directory" >/dev/null
    done
    TOKEN=$(<own/operator/admin.token)
    export TOKEN
    port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
    address=127.0.0.1:$port
    "$kelda" dev --ephemeral --secrets own --port "$port" >broker.log 2>&1 &
    broker=$!
    until curl -sf "http://$address/health/ready" >/dev/null; do
        kill -0 "$broker" 2>/dev/null || fail "the node has ended"
        sleep 0.1
    done
}

with_curl() {
    local curl=(curl -sS -w ' HTTP/%{http_version} %{http_code}' --cacert own/ca.crt) url=https://$address
    echo "authorization: Bearer $TOKEN" >header
    says 'requires TLS.* 403$' "${curl[@]}" "http://$address/metrics"
    says 'HTTP/2 401$' "${curl[@]}" "$url/metrics"
    says 'HTTP/2 200$' "${curl[@]}" -H @header "$url/metrics"
    says 'HTTP/1.1 200$' "${curl[@]}" -H @header --http1.1 --tls-max 1.2 "$url/metrics"
    says 'cert:app lacks.* 403$' "${curl[@]}" --cert own/app.crt --key own/app.key "$url/cluster/status"
    says 'unknown ca' "${curl[@]}" --http1.1 --cert other/app.crt --key other/app.key "$url/cluster/status"
    says '\(60\)' "${curl[@]}" --cacert other/ca.crt "$url/health"
}

with_grpcurl() {
    local grpcurl=(grpcurl -connect-timeout 60 -cacert own/ca.crt) who=kelda.v1.AuthService/WhoAmI
    says 'requires TLS' grpcurl -plaintext "$address" list
    says Unauthenticated "${grpcurl[@]}" "$address" list
    says bootstrap:admin "${grpcurl[@]}" -expand-headers -H "authorization: Bearer \${TOKEN}" "$address" "$who"
    says cert:app "${grpcurl[@]}" -cert own/app.crt -key own/app.key "$address" "$who"
}

with_testssl() {
    # Protocols and ciphers only, since a whole run takes minutes. It talks to nothing but the node.
    testssl --nodns none --quiet --color 0 --warnings off --jsonfile report.json \
        --protocols --standard --crime "$address" >report.txt 2>&1 </dev/null || fail "$(<report.txt)"
    jq -r '.[] | "\(.severity) \(.id) \(.finding)"' report.json >findings
    local finding
    for finding in {SSLv3,TLS1,TLS1_1}' not offered' {TLS1_2,TLS1_3}' offered' 'ALPN_HTTP2 h2' 'cipherlist_NULL not'; do
        says " $finding" cat findings
    done
    ! grep -E '^(LOW|MEDIUM|HIGH|CRITICAL|FATAL) ' findings || fail "testssl.sh has found the above"
}

start
with_curl
with_grpcurl
with_testssl
! grep -qF -f own/operator/admin.token broker.log || fail "the log has the token"
echo "curl, grpcurl and testssl.sh agree with the node"
