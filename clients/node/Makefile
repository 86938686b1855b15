# The npm package @kelda/client. README.md describes the targets.

BIN := node_modules/.bin
INSTALLED := node_modules/.package-lock.json
# typedoc and scripts/api.js need TypeScript 6, so they have a package of their own.
TOOLS := tools/$(INSTALLED)
SOURCES := $(shell find src -name '*.ts')
BUNDLE := $(BIN)/esbuild --bundle --format=esm --target=es2022 --log-level=warning

.PHONY: generate dist driver check format smoke browser page
.DELETE_ON_ERROR:

# The script `prepare` calls this when npm packs the package, or installs it from git.
dist: dist/cjs/package.json

# Below `prepare`, this npm inherits the options of the one above it.
$(INSTALLED): package.json package-lock.json
	npm ci --prefer-offline --ignore-scripts --include=dev --no-dry-run --no-global --location=project --prefix .

$(TOOLS): tools/package.json tools/package-lock.json
	npm ci --prefer-offline --ignore-scripts --include=dev --prefix tools

generate: $(INSTALLED)
	buf generate

# `check` has the type check.
dist/cjs/package.json: $(INSTALLED) $(SOURCES) tsconfig.json tsconfig.dist.json
	rm -rf dist
	$(BIN)/tsc -p tsconfig.dist.json --noCheck --outDir dist/esm
	$(BIN)/tsc -p tsconfig.dist.json --noCheck --outDir dist/cjs --module commonjs --moduleResolution bundler
	echo '{ "type": "module" }' >dist/esm/package.json
	echo '{ "type": "commonjs" }' >$@

# Without the paths of tsconfig.json, the name of the package stands for dist.
driver: dist
	$(BUNDLE) --tsconfig-raw={} --platform=node --packages=external driver/main.ts --outfile=build/driver.js
	printf '#!/bin/sh\nexec node "$$(dirname "$$0")/driver.js"\n' >build/driver
	chmod +x build/driver

check: $(INSTALLED) $(TOOLS)
	$(BIN)/biome ci --error-on-warnings --colors=off
	rm -rf build/check
	$(BIN)/tsc
	node --test --test-reporter=spec --test-timeout=300000 build/check/test/*.test.js
	tools/$(BIN)/typedoc

format: $(INSTALLED)
	$(BIN)/biome check --write

smoke: $(INSTALLED)
	scripts/smoke.sh

page: dist
	$(BUNDLE) --tsconfig-raw={} --minify examples/browser/page.ts --outfile=build/page/page.js
	cp examples/browser/index.html build/page/

browser: page
	node scripts/browser.js

include ../release.mk

api: dist $(TOOLS) $(RELEASED)/clients/node/dist
	node scripts/api.js $(RELEASED)/clients/node .

$(RELEASED)/clients/node/dist: | $(INSTALLED) $(RELEASED)
	ln -sfn $(CURDIR)/node_modules $(@D)/node_modules
	$(BIN)/tsc -p $(@D)/tsconfig.dist.json --noCheck --emitDeclarationOnly --outDir $@/esm
