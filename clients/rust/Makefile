# The targets that every client has: see ../README.md.
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
TARGET := $(or $(CARGO_TARGET_DIR),$(abspath ../../target))

.PHONY: generate driver check smoke

# Nothing is committed: the build script of kelda-proto generates the stubs and the table of reasons.
generate:
	@:

# The build of the workspace's tests has made it already: another set of packages would have other features, and build them anew.
# BUILT=yes says that it has, and so does not wait for a cargo that runs beside this.
driver:
	$(if $(BUILT),,cargo build --workspace --locked --quiet --example driver)
	@mkdir -p build
	cp -f $(TARGET)/debug/examples/driver build/driver

# `make test` at the top checks and tests this crate with all features, and `smoke` compiles it without any.
check:
	@:

smoke:
	python3 -B smoke.py $(TARGET)
