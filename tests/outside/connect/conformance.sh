#!/usr/bin/env bash
# Runs Connect's conformance suite: tests/outside/connect/conformance.sh PROXY [OPTION OF THE RUNNER...]
#
# The suite calls a service of its own. So PROXY, built from server/connect/examples/proxy.rs, puts the layer in front of
# the suite's gRPC server. The cases about deadlines need a machine that has nothing else to do.
set -euo pipefail
proxy=$(realpath "${1:?name the binary of the proxy}")
shift
cd "$(dirname "${BASH_SOURCE[0]}")"
readonly MODULE=connectrpc.com/conformance VERSION=v1.0.7
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export PATH=$work:$PWD/../../../.tools/bin:$PATH

GOBIN=$work go install "$MODULE"/cmd/{connectconformance,grpcserver}@"$VERSION"
cp -r --no-preserve=mode "$(go env GOMODCACHE)/$MODULE@$VERSION/proto" "$work"
buf build "$work/proto" --as-file-descriptor-set -o "$work/service.binpb"
timeout 900 connectconformance --mode server --conf conformance.yaml --known-failing @known-failing.txt \
    --max-servers 1 --parallel 4 "$@" -- \
    node conformance-server.js "$proxy" "$work/service.binpb"
