# `make help` lists the main targets. The suites are in tests/suites.ini, and each is a target too.
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory
export PATH := $(CURDIR)/.tools/bin:$(PATH)
export CARGO_TERM_COLOR ?= auto
export RUSTC_WRAPPER ?= $(CURDIR)/tools/rustc-wrapper

# Arguments of `make run`, such as `make run ARGS="--port 9090"`.
ARGS ?=
# The build of `make run` and `make test`: local, which compiles quickly; release, which runs fast; or dev, that of all other tests.
PROFILE ?= local
# The build of benchmarks and `make chaos`: release, or measure, which compiles quickly after a change.
OPTIMISED ?= release
# The part of a test's name that `make one` looks for.
T ?=
# The suites that `make suite` runs.
S ?=
# Which benchmark `make bench` runs: see `cargo run -p kelda-bench -- --help`.
BENCH ?= all
# The workloads and faults of `make chaos`, such as "--scale 0.1 log+tables:kill-leader": see docs/internals/faults.md.
CHAOS ?=
# For `make test-changed`: steps that have run already, and the time in seconds since the epoch by which it should end.
SKIP ?=
DEADLINE ?=
# The commit of a new release, for `make record-release`.
COMMIT ?=

# The seed of the property tests. `make test-all` takes a new one.
export PROPTEST_RNG_SEED ?= 1
# Seconds that each fuzz target runs.
export FUZZ_SECONDS ?= 10
# How many seeds the simulation runs, with which faults (mixed, compaction, transactions, tiering, power, busy, far, rows, steps, storm or large), and from which seed on.
export SEEDS ?= 50
export FAULTS ?= mixed
export FROM ?= 1
# The binary in the image of `make compose-test`: prebuilt, the debug binary; or source, a build inside Docker.
export IMAGE_BINARY ?= prebuilt
# The libraries that `make clients` checks and `make generate` writes to.
export CLIENTS ?= rust python go node java
# The broker that the suites test.
KELDA ?= target/debug/kelda
override KELDA := $(abspath $(KELDA))
export KELDA
# The release that the rolling upgrade starts from; tests/support/releases/mod.rs names it too.
export LATEST_RELEASE = d052bfb
# With --workspace, the dependencies have the features of the tests, and cargo finds them compiled.
export SIMULATION = --workspace --locked --features kelda-simulation/simulated --bin kelda-simulation

STEPS = python3 -B tools/steps
SUITES := $(filter-out test-changed test-all DEFAULT,$(shell sed -nE 's/^\[(.*)\]$$/\1/p' tests/suites.ini))
# Without root, or with fewer libraries, `make test-all` leaves checks out.
IS_WHOLE = $(and $(filter 0,$(shell id -u)),$(filter 5,$(words $(CLIENTS))))
# The words of CHAOS that name faults. Without any, all are injected.
CHAOS_KINDS = $(strip $(shell echo '$(CHAOS)' | sed -E 's/--[a-z]+ +[^ ]+//g'))
# The binaries that users run are built without the flags of .cargo/config.toml.
AS_SHIPPED = RUSTFLAGS="$${RUSTFLAGS:-}"
# Only a binary that shares its build with the tests has their features.
FEATURES = $(if $(filter local,$(PROFILE)),--features testing)
BINARY = target/$(PROFILE:dev=debug)/kelda
RUNNER = $(if $(filter dev,$(PROFILE)),,$(AS_SHIPPED)) python3 -B tools/runner --profile $(PROFILE)
# Without optimisation, a property test takes up to twenty times as long.
CASES = $(if $(filter local,$(PROFILE)),PROPTEST_CASES=$${PROPTEST_CASES:-24})
# One release build for benchmarks and faults: another set of packages would have other features, and build them anew.
RELEASE = $(AS_SHIPPED) cargo build --profile $(OPTIMISED) --locked -p kelda-cli -p kelda-bench

# No target makes a file of its name.
.PHONY: $(SUITES) $(shell sed -nE 's/^([a-z][a-z0-9_-]*):.*/\1/p' Makefile)

help:
	@sed -nE 's/^([a-z0-9_-]+):[^#]*## (.*)/\1|\2/p' Makefile | while IFS='|' read -r name text; do printf '  %-13s %s\n' "$$name" "$$text"; done

run: tools ## Builds a broker quickly and runs it on this machine, with its data in ./kelda-data (PROFILE=release for the fast one).
	@echo "building $(BINARY) (the first build takes about ten minutes on two cores, and longer if it is optimised)"
	$(AS_SHIPPED) cargo build --profile $(PROFILE) --locked -p kelda-cli $(FEATURES)
	$(if $(filter local,$(PROFILE)),@echo "this is the profile local: it builds faster and runs slower than make run PROFILE=release")
	@echo "running $(BINARY) dev $(ARGS): a one-node broker on loopback; Ctrl-C stops it"
	@exec $(BINARY) dev $(ARGS)

check: tools rustfmt-check clippy unit-tests ## Runs format, clippy and the unit tests; needs only Rust and a C compiler.

one: ## Runs the tests that have T in their name, and builds no more than they need: make one T=name.
	@[[ -n '$(T)' ]] || { echo "name a test, or a part of its name: make one T=acknowledged_records" >&2; exit 2; }
	@tools/install test
	@python3 -B tools/runner '$(T)'

test: ## Tests the state machines, and the main features with real nodes, on the build of make run; installs nothing.
	@tools/install test
	@$(RUNNER) --build
	@$(CASES) $(RUNNER) --built --step quick-tests
	@echo "these are the tests of tests/system/quick.txt: make test-rust runs all Rust tests that need no root, and make test-all the rest too"

test-all: PROPTEST_RNG_SEED := $(shell date +%s)
test-all: ## Runs everything: all Rust tests, linters, libraries, browser, containers, upgrades, fuzzing; installs its tools.
	@$(STEPS) $(if $(IS_WHOLE),--record) test-all

test-changed: ## Runs test-all without the fresh clone, and without the suites that no change since its last whole run concerns.
	@$(STEPS) --changed $(addprefix --skip=,$(SKIP)) $(addprefix --deadline=,$(DEADLINE)) test-changed

suite: ## Runs one suite with all that it needs: make suite S=name. Without S, lists the suites.
	@$(STEPS) $(S)

$(SUITES):
	@$(STEPS) $@

fmt: tools ## Formats the Rust sources.
	cargo fmt --all
	cargo fmt --manifest-path fuzz/Cargo.toml
	cargo fmt --manifest-path clients/rust/api/Cargo.toml

generate: ## Regenerates the stubs of all libraries from proto/, and docs/use/ten-tasks.md from their examples.
	@tools/install clients
	for client in $(CLIENTS); do echo "-- $$client"; $(MAKE) -C clients/$$client generate || exit; done
	tools/ten-tasks

package: ## Builds the release binary, and puts a tarball, a Debian package and their checksums into dist/; needs no root.
	$(AS_SHIPPED) tools/package

bench: tools ## Measures Kelda beside the raw disk, and writes bench/results/ and the page of benchmarks (BENCH=name for one case).
	$(RELEASE)
	target/$(OPTIMISED)/kelda-bench $(BENCH)
	python3 -B bench/report

chaos: build ## Injects faults into clusters under load for about an hour, and writes bench/results/ (CHAOS="--scale 0.1" for less).
	@$(if $(findstring tiering,$(subst mixed,tiering,$(or $(CHAOS_KINDS),tiering))),tools/install openssl seaweedfs)
	$(RELEASE)
	trap 'python3 -B bench/report' EXIT; \
		KELDA_TEST_BINARY=$(CURDIR)/target/$(OPTIMISED)/kelda KELDA_TEST_VOLUME_BYTES=1MiB target/debug/kelda-chaos $(CHAOS)

# Measures Kelda beside NATS, Kafka, Redis and RabbitMQ.
bench-peers: tools
	$(RELEASE)
	python3 -B bench/peers --kelda target/$(OPTIMISED)/kelda
	python3 -B bench/report

# Counts the instructions, allocations, system calls and syncs for each record, and compares them with bench/counts.tsv.
# An incremental build takes up to a tenth more instructions than the recorded one.
counts: tools
	CARGO_INCREMENTAL=0 $(AS_SHIPPED) cargo build --profile measure --locked -p kelda-cli
	python3 -B bench/peers/counts.py target/measure/kelda $(if $(RECORD),--record)

bench-console: console-tools
	$(RELEASE)
	KELDA=target/$(OPTIMISED)/kelda node bench/console/main.js
	python3 -B bench/report

# Records all that later builds must keep of a new release, once: make record-release COMMIT=abc1234.
record-release: build
	@[[ -n '$(COMMIT)' ]] || { echo "name the release: make record-release COMMIT=abc1234" >&2; exit 2; }
	tools/build-release '$(COMMIT)'
	target/debug/kelda-record-data '$(COMMIT)'
	RECORD_COMMIT='$(COMMIT)' RECORD_BINARY='$(CURDIR)/target/releases/$(COMMIT)/kelda' $(MAKE) one T=this_build_has_every_line_of_every_release
	$(MAKE) baseline

baseline:
	@tools/install buf
	python3 -B tools/baseline record '$(COMMIT)'

# Regenerates deploy/kubernetes from the Helm chart.
manifests:
	@tools/install helm
	tools/manifests

tools:
	@tools/install system

install-all:
	@tools/install all

rustfmt-check:
	cargo fmt --all --check
	cargo fmt --manifest-path fuzz/Cargo.toml --check

clippy:
	cargo clippy --workspace --all-targets --locked -- -D warnings

unit-tests:
	cargo test --workspace --locked --lib --bins --quiet --config 'target."cfg(all())".runner = ["$(CURDIR)/tools/unless-passed"]'

conformance-table:
	@grep -q '^<!-- conformance: begin' clients/README.md || { echo "clients/README.md has lost its marks" >&2; exit 1; }
	@sed -i -e '/^<!-- conformance: begin/r target/conformance.md' \
		-e '/^<!-- conformance: begin/,/^<!-- conformance: end/{/^|/d}' clients/README.md
