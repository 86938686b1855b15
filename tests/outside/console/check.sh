#!/bin/sh
# Checks the JSDoc of the console against types that are generated from the protos. Needs buf, and `npm ci` in this folder.
set -eu
cd "$(dirname "$0")"
PATH=$PWD/node_modules/.bin:$PWD/../../../.tools/bin:$PATH

buf generate
{
    for file in build/kelda/v1/*.d.ts; do
        echo "export * from './kelda/v1/$(basename "$file" .d.ts).js';"
    done
    echo 'export as namespace v1;'
} >build/v1.d.ts
tsc
