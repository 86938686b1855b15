#!/usr/bin/env bash
# Installs the package in fresh folders, in each way that the README names. There it runs the quick start, the examples and the
# programs of the releases.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
: "${KELDA_SERVER:?name a broker}"

package=$PWD
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export npm_config_prefer_offline=true npm_config_audit=false

# The dependencies have the versions of the lock file.
# shellcheck disable=SC2016 # The template is JavaScript's.
manifest=$(node -p '
    const { packages } = require("./package-lock.json");
    const pins = Object.keys(packages[""].dependencies).map((name) => [name, packages[`node_modules/${name}`].version]);
    JSON.stringify({ type: "module", overrides: Object.fromEntries(pins) })')

# install FOLDER HEADING: makes a project, and enters it.
install() {
    mkdir "$work/$1"
    cd "$work/$1"
    echo "$manifest" >package.json
    "$package/../follow-readme" node "$2"
    awk '/^## Quick start/ { found = 1 } found && /^```/ { if (inside++) exit; next } inside' "$package/README.md" >quick-start.mjs
    cp "$package/scripts/smoke.js" .
    cat >common.cts <<'END'
import { Client } from "@kelda/client";
import { Acks } from "@kelda/client/proto";
import { WebClient } from "@kelda/client/web";

new WebClient({ servers: "http://127.0.0.1:1" }).close();
const client = new Client({ servers: process.env.KELDA_SERVER ?? "" });
client.reader("greetings-node").then(async (reader) => {
  for await (const record of reader) console.log(`${Acks[Acks.QUORUM]} ${record.topic}`);
  await client.close();
});
END
}

compile() {
    "$package/node_modules/.bin/tsc" --strict --target es2022 --module nodenext \
        --typeRoots "$package/node_modules/@types" --types node --skipLibCheck "$@"
}

install from-package "From a package"
cp "$package"/examples/*.ts .
for program in "$package"/../../tests/releases/*/clients/node/program.ts; do
    cp "$program" "release-$(basename "${program%/clients/node/*}").ts"
done
compile ./*.ts common.cts
node smoke.js

install from-url "From a git URL"
compile common.cts
node --test-name-pattern='quick start|CommonJS' smoke.js
