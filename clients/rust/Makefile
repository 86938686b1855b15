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

# `make test-rust` at the top checks and tests this crate with all features, and `smoke` compiles it without any.
check:
	@:

smoke:
	python3 -B smoke.py $(TARGET)

include ../release.mk

# The JSON of rustdoc is unstable. RUSTC_BOOTSTRAP unlocks it, and would make cargo build the crates of a shared folder anew.
API := $(ROOT)/target/api
CARGO := RUSTC_BOOTSTRAP=1 RUSTDOCFLAGS='-Z unstable-options --output-format json' CARGO_TARGET_DIR=$(API) \
	CARGO_PROFILE_DEV_OPT_LEVEL=0 CARGO_INCREMENTAL=0 cargo --quiet --locked
CRATES := -p kelda-proto -p kelda-client
FEATURES := --features json,opentelemetry,tls
RELEASED_JSON := $(KEPT)/rustdoc-$(word 2,$(shell rustc --version))

api: $(RELEASED_JSON)
	$(CARGO) doc --no-deps $(CRATES) $(FEATURES)
	cargo fmt --manifest-path api/Cargo.toml --check
	RUSTC_WORKSPACE_WRAPPER=clippy-driver $(CARGO) run --manifest-path api/Cargo.toml -- $< $(API)/doc

# While their versions are equal, cargo would take the released crates and today's for the same.
$(RELEASED_JSON): | $(RELEASED)
	$(CARGO) clean $(CRATES)
	$(CARGO) doc --no-deps $(CRATES) $(FEATURES) --manifest-path $(RELEASED)/Cargo.toml
	mv $(API)/doc $@
	$(CARGO) clean $(CRATES)
