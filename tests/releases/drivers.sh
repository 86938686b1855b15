#!/usr/bin/env bash
# Builds the libraries of a release from the history, with their conformance drivers: tests/releases/drivers.sh COMMIT
# Today's drivers must be built: Java commits no stubs, so it gets today's, with their dependencies.
set -euo pipefail
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
commit=${1:?name the commit of a release}
home=$root/target/released-clients/$commit
[[ ! -e $home/built ]] || exit 0
rm -rf "$home"
mkdir -p "$home"/clients/{python,go,node,java}/build "$home/clients/java/target"
git -C "$root" archive "$commit" clients | tar -x -C "$home"

cd "$home/clients/python"
# The library of 0.4 cannot be imported on Python 3.14 or newer, so Debian's runs them all.
venv=$root/target/released-clients/venv
if [[ ! -e $venv/installed ]]; then
    /usr/bin/python3 -m venv --clear "$venv"
    git -C "$root" show "${LATEST_RELEASE:?name its commit}:clients/python/requirements-dev.txt" >"$venv/pins.txt"
    "$venv/bin/pip" install --quiet --disable-pip-version-check --no-compile --constraint "$venv/pins.txt" \
        grpcio protobuf googleapis-common-protos google-crc32c lz4 zstandard opentelemetry-sdk
    touch "$venv/installed"
fi
ln -s "$venv" build/venv
install -m 755 conformance/driver.sh build/driver

cd ../go
go build -C tools -buildvcs=false -o ../build/driver ./driver

cd ../node
npm ci --prefer-offline --ignore-scripts --no-audit --no-fund --silent
node_modules/.bin/esbuild --bundle --format=esm --target=es2022 --log-level=warning --platform=node --packages=external \
    driver/main.ts --outfile=build/driver.js
cp "$root/clients/node/build/driver" build/driver

# The release's classes come before the jar on the class path.
cd ../java
ln -s "$root/clients/java/target/lib" target/lib
ln -s "$root/clients/java/build/kelda-client.jar" build/kelda-client.jar
javac -J-XX:+UseSerialGC -J-XX:TieredStopAtLevel=1 -proc:none -cp 'build/kelda-client.jar:target/lib/*' -d build/classes \
    src/main/java/io/kelda/client/*.java driver/*.java
install -m 755 driver/driver.sh build/driver

touch "$home/built"
