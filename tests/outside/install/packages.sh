#!/usr/bin/env bash
# Packages the binary KELDA, and installs both packages as docs/start/install.md says: tests/outside/install/packages.sh KELDA
#
# They are installed into an overlay of this machine's root filesystem, which keeps every change in memory and exists only
# in namespaces of its own. So dpkg checks the dependencies against real packages, and the machine stays as it is.
set -euo pipefail
kelda=$(realpath "${1:?name the kelda binary}")
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
source tests/outside/install/support.sh

isolated=(unshare --net --mount --pid --ipc --kill-child)
[[ -f /etc/debian_version ]] || skip "it needs Debian or one of its derivatives"
"${isolated[@]}" true 2>/dev/null || skip "it needs root and the right to create namespaces"
tools/install ip

work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT
mkdir "$work"/{files,memory}
cp -r --parents README.md docs/start/install.md tests/outside/install tests/outside/compose/support.sh "$work/files"
tools/package "$kelda" "$work/files/dist" >/dev/null

if command -v lintian >/dev/null; then
    # The binary of the tests has a fixed address: see tools/rustc-wrapper.
    expected=()
    [[ $kelda != */debug/kelda ]] || expected=(--suppress-tags hardening-no-pie)
    lintian --allow-root --fail-on error,warning "${expected[@]}" "$work"/files/dist/*.deb
    ok "lintian has no error and no warning"
else
    echo "not checked: lintian is not installed"
fi

# In the background, because unshare ignores signals while it waits.
env -i PATH=/usr/local/bin:/usr/bin:/usr/sbin:/bin:/sbin "${isolated[@]}" tests/outside/install/overlay.sh "$work" "$("$kelda" --version)" &
trap 'jobs -rp | xargs -r kill -9; wait; rm -rf --one-file-system "$work"' EXIT
wait $!
