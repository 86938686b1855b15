#!/usr/bin/env bash
# Runs h2spec against the port for clients: tests/outside/h2spec.sh KELDA
#
# Of its 145 cases these may fail, and no others. The first two always do:
# - The port speaks HTTP/1.1 too, so what is no preface of HTTP/2 is answered in HTTP/1.1, and then closed.
# - h2spec sends 20 KB, which is too much for the usual limit of 16 KiB. The node allows frames of 128 KiB, and says so.
# The others fail now and then, since the library (h2) answers a request, here for a page, before it has seen what is wrong
# with the rest of it.
known='Sends invalid connection preface
Sends a large size HEADERS frame that exceeds the SETTINGS_MAX_FRAME_SIZE
Sends a HEADERS frame that contains a pseudo-header field as trailers
Sends a HEADERS frame with the "content-length" header field which does not equal the DATA frame payload length
Sends a HEADERS frame with the "content-length" header field which does not equal the sum of the multiple DATA frames payload length
Sends a second HEADERS frame without the END_STREAM flag
Sends multiple WINDOW_UPDATE frames increasing the flow control window to above 2^31-1 on a stream
closed: Sends a DATA frame after sending RST_STREAM frame
closed: Sends a HEADERS frame after sending RST_STREAM frame'
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

kelda=$(realpath "${1:?name the kelda binary}")
work=$(mktemp -d)
finish() {
    if [[ -n ${broker:-} ]]; then
        kill "$broker" 2>/dev/null || true
        wait "$broker" 2>/dev/null || true
    fi
    rm -rf "$work"
}
trap finish EXIT

port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
"$kelda" dev --ephemeral --port "$port" >"$work/broker.log" 2>&1 &
broker=$!
until "$kelda" cluster status --server "127.0.0.1:$port" >/dev/null 2>&1; do
    kill -0 "$broker" 2>/dev/null || { cat "$work/broker.log" >&2; exit 1; }
    sleep 0.1
done

# It fails, as some cases do.
h2spec --host 127.0.0.1 --port "$port" >"$work/report" || true
tail -n 1 "$work/report"
failed=$(sed -n '/^Failures/,$s/^ *× [0-9]*: //p' "$work/report" | grep -vxF -- "$known" || true)
if ! grep -q '^145 tests' "$work/report" || [[ -n $failed ]]; then
    printf 'FAILED: cases that must not fail, or no report:\n%s\n' "$failed" >&2
    exit 1
fi
