# The npm package @kelda/client. README.md describes the targets.

BIN := node_modules/.bin
INSTALLED := node_modules/.package-lock.json
SOURCES := $(shell find src -name '*.ts')
BUNDLE := $(BIN)/esbuild --bundle --format=esm --target=es2022 --log-level=warning

.PHONY: generate dist driver check format smoke browser page
.DELETE_ON_ERROR:

dist: build/dist.done

$(INSTALLED): package.json package-lock.json
	npm ci --prefer-offline

generate: $(INSTALLED)
	buf generate

# `check` has the type check.
build/dist.done: $(INSTALLED) $(SOURCES) tsconfig.json tsconfig.dist.json
	rm -rf dist
	$(BIN)/tsc -p tsconfig.dist.json --noCheck --outDir dist/esm
	$(BIN)/tsc -p tsconfig.dist.json --noCheck --outDir dist/cjs --module commonjs --moduleResolution node10
	echo '{ "type": "commonjs" }' >dist/cjs/package.json
	mkdir -p build && touch $@

# Without the paths of tsconfig.json, the name of the package stands for dist.
driver: dist
	$(BUNDLE) --tsconfig-raw={} --platform=node --packages=external driver/main.ts --outfile=build/driver.js
	printf '#!/bin/sh\nexec node "$$(dirname "$$0")/driver.js"\n' >build/driver
	chmod +x build/driver

check: $(INSTALLED)
	$(BIN)/biome ci --error-on-warnings --colors=off
	rm -rf build/check
	$(BIN)/tsc
	node --test --test-reporter=spec --test-timeout=300000 build/check/test/*.test.js
	$(BIN)/typedoc

format: $(INSTALLED)
	$(BIN)/biome check --write

smoke: dist
	scripts/smoke.sh

page: dist
	$(BUNDLE) --tsconfig-raw={} --minify examples/browser/page.ts --outfile=build/page/page.js
	cp examples/browser/index.html build/page/

browser: page
	node scripts/browser.js
