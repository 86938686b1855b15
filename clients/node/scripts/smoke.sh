#!/usr/bin/env bash
# Installs the real package in a fresh folder, and runs the quick start and the examples on it.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
: "${KELDA_SERVER:?name a broker}"

package=$PWD
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# The dependencies have the versions of the lock file.
mapfile -t pinned < <(node -p '
    const { packages } = require("./package-lock.json");
    Object.keys(packages[""].dependencies).map((name) => `${name}@${packages[`node_modules/${name}`].version}`).join("\n")')
npm pack --silent --pack-destination "$work" >/dev/null
awk '/^## Quick start/ { found = 1 } found && /^```/ { if (inside++) exit; next } inside' README.md >"$work/quick-start.mjs"
cp examples/*.ts scripts/smoke.js .npmrc "$work"
cd "$work"
echo '{ "type": "module" }' >package.json
npm install --prefer-offline ./*.tgz "${pinned[@]}"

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
"$package/node_modules/.bin/tsc" --strict --target es2022 --module nodenext \
    --typeRoots "$package/node_modules/@types" --types node --skipLibCheck ./*.ts common.cts
node smoke.js
