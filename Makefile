# Every target has one sentence: `make help`.
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory
export PATH := $(CURDIR)/.tools/bin:$(PATH)
export CARGO_TERM_COLOR ?= auto

# Arguments of `make run`, such as `make run ARGS="--port 9090"`.
ARGS ?=
# Which binary `make run` builds: local, or release, which takes three times as long to build.
PROFILE ?= local
# Seconds that each fuzz target runs.
FUZZ_SECONDS ?= 10
# How many seeds the simulation runs, with which faults (mixed, power, busy, far, rows or storm), and from which seed on.
SEEDS ?= 50
FAULTS ?= mixed
FROM ?= 1
# Which benchmark `make bench` runs: see `cargo run -p kelda-bench -- --help`.
BENCH ?= all
# Which faults `make chaos` injects and how often, such as "--scale 0.1", "groups" or "kill-leader wipe": see tests/chaos.rs.
CHAOS ?=
# The binary in the image of `make compose-test`: prebuilt, the debug binary; or source, a release build inside Docker.
IMAGE_BINARY ?= prebuilt
# The folders in clients/ whose Makefiles are called.
CLIENTS ?= rust python go node java
# The broker that scripts test. With BUILT=yes it is not built first.
KELDA ?= target/debug/kelda
# Makes a target of each client.
EACH_CLIENT = for client in $(CLIENTS); do echo "-- $$client"; $(MAKE) -C clients/$$client $(1); done
# Headline of a step.
STEP = @printf '\n== %s\n'
# Makes target/debug/kelda as the tests do: another set of packages would have other features, and build them anew.
BUILD = cargo test --workspace --locked --no-run
BINARY = $(if $(BUILT),,$(BUILD) --quiet)
# One release build for benchmarks and faults, for the same reason.
RELEASE = cargo build --release --locked -p kelda-cli -p kelda-bench

.PHONY: help run test verify fmt lint doc unit deny buf baseline generate clients conformance cookbook h2spec examples python workers dashboards languages browser test_cluster compose-test kubernetes rolling simulation fuzz bench chaos tools
.PHONY: test-tools test-build fmt-check fuzz-build generate-check clients-check clients-smoke drivers conformance-run conformance-table

help: ## Lists the targets.
	@sed -nE 's/^([a-z0-9_-]+):[^#]*## (.*)/\1|\2/p' $(MAKEFILE_LIST) | while IFS='|' read -r name text; do printf '  %-12s %s\n' "$$name" "$$text"; done

run: ## Builds a broker quickly and runs it on this machine, with its data in ./kelda-data (PROFILE=release for the fast one).
	@tools/install system
	@echo "building target/$(PROFILE)/kelda (the first build takes some minutes)"
	cargo build --profile $(PROFILE) --locked -p kelda-cli
	$(if $(filter local,$(PROFILE)),@echo "this is the profile local: it builds faster and runs slower than make run PROFILE=release")
	@echo "running target/$(PROFILE)/kelda dev $(ARGS): a one-node broker on loopback; Ctrl-C stops it"
	@exec target/$(PROFILE)/kelda dev $(ARGS)

# Tests with real nodes mostly wait, so the steps that only compute run beside them at the lowest priority. Those steps must not
# depend on time or replace target/debug/kelda. `lint` and `doc` lock target/debug: they come after `fuzz-build`,
# when `unit` has begun, and BUILT keeps the other tests from waiting for them. The last steps use what was built in clients/, so
# they start when both lanes have ended.
test: tools ## Sets up what it needs and runs every check and every test.
	@tools/beside "$(MAKE) fmt-check buf deny test-tools" "$(MAKE) test-build"
	@tools/beside \
		"$(MAKE) BUILT=yes unit cookbook h2spec examples python workers dashboards languages test_cluster compose-test kubernetes rolling fuzz" \
		"$(MAKE) BUILT=yes fuzz-build drivers lint doc simulation"
	@$(MAKE) BUILT=yes generate-check clients browser conformance-run

test-tools: tools
	$(STEP) "tools"
	@tools/install grpcurl ip jq h2spec prometheus nginx openssl clients languages chromium

test-build: tools
	$(STEP) "build"
	$(BUILD)

verify: tools ## Runs what every change must pass: format, lints, contract, dependencies, docs, unit and integration tests.
	@$(MAKE) fmt-check buf deny lint doc unit

fmt-check: tools
	$(STEP) "format"
	cargo fmt --all --check
	cargo fmt --manifest-path fuzz/Cargo.toml --check
	cargo fmt --manifest-path tests/simulation/Cargo.toml --check

tools:
	@tools/install system

fmt: tools ## Formats the Rust sources.
	cargo fmt --all
	cargo fmt --manifest-path fuzz/Cargo.toml
	cargo fmt --manifest-path tests/simulation/Cargo.toml

lint: tools ## Runs clippy over all code and refuses any warning.
	$(STEP) "lints"
	cargo clippy --workspace --all-targets --locked -- -D warnings

doc: tools ## Builds the documentation of the crates and refuses broken links.
	$(STEP) "documentation"
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked --quiet

unit: tools ## Runs the unit, property and integration tests.
	$(STEP) "tests"
	cargo test --workspace --locked

deny: tools ## Checks licences, banned crates and sources of the dependencies, and advisories where their database can be fetched.
	$(STEP) "dependencies"
	@tools/install deny
	cargo deny --locked check --hide-inclusion-graph bans licenses sources
	@if cargo deny --locked fetch db >/dev/null 2>&1; then \
		cargo deny --locked check --disable-fetch --hide-inclusion-graph advisories; \
	else \
		echo "advisories not checked: their database cannot be fetched from here"; \
	fi

buf: ## Lints the protos, and compares them with the released contract.
	$(STEP) "contract"
	@tools/install buf
	buf lint proto
	buf breaking proto --against proto/baseline/v1.binpb

baseline: ## Makes the present protos the released contract that `make buf` compares with.
	@tools/install buf
	buf build proto --path proto/kelda/v1 --exclude-source-info -o proto/baseline/v1.binpb

generate: ## Regenerates the stubs of all clients from proto/, and docs/ten-tasks.md from their examples.
	@tools/install clients
	$(call EACH_CLIENT,generate)
	tools/ten-tasks

generate-check:
	$(STEP) "generated files"
	@tools/unchanged "$(MAKE) generate" clients docs/ten-tasks.md

clients: clients-check clients-smoke ## Checks each client, and runs its package with quick start and examples against a broker (CLIENTS=go for one).

clients-check: tools
	$(STEP) "clients: format, lints, unit tests, documentation"
	@tools/install clients
	$(call EACH_CLIENT,check)

clients-smoke: tools
	$(STEP) "clients: packages and examples"
	@tools/install clients
	@$(BINARY)
	tools/with-broker $(KELDA) $(SHELL) -ec '$(call EACH_CLIENT,smoke)'

conformance: drivers conformance-run ## Proves all clients against a cluster with faults, and compares the table in clients/README.md.

drivers: tools
	$(STEP) "clients: drivers"
	@tools/install clients
	$(call EACH_CLIENT,driver)

conformance-run: tools
	$(STEP) "conformance"
	@tools/install nginx openssl
	@$(BINARY)
	@mkdir -p target
	python3 -B clients/conformance --kelda $(KELDA) --table target/conformance.md
	@tools/unchanged "$(MAKE) conformance-table" clients/README.md

conformance-table:
	@grep -q '^<!-- conformance: begin' clients/README.md || { echo "clients/README.md has lost its marks" >&2; exit 1; }
	@sed -i -e '/^<!-- conformance: begin/r target/conformance.md' \
		-e '/^<!-- conformance: begin/,/^<!-- conformance: end/{/^|/d}' clients/README.md

cookbook: tools ## Runs the grpcurl commands of docs/cookbook.md word for word, and checks their output.
	$(STEP) "cookbook"
	@tools/install grpcurl jq
	@$(BINARY)
	tools/with-broker $(KELDA) timeout 300 tests/cookbook.sh

h2spec: tools ## Runs h2spec, which knows what HTTP/2 demands, against the port for clients.
	$(STEP) "HTTP/2"
	@tools/install h2spec
	@$(BINARY)
	tests/h2spec.sh $(KELDA)

examples: tools ## Runs the walk-through of examples/orders word for word.
	$(STEP) "walk-through"
	@$(BINARY)
	examples/orders/walkthrough.sh $(KELDA)

python: tools ## Runs the Python of docs/clients.md against three nodes.
	$(STEP) "Python"
	@tools/install grpcio
	@$(BINARY)
	tests/python.sh $(KELDA)

workers: tools ## Runs the workers of examples/workers against a broker, breaks their streams, and checks their results.
	$(STEP) "workers"
	@tools/install grpcio grpcurl jq
	@$(BINARY)
	.tools/venv/bin/python tests/workers.py $(KELDA)

dashboards: tools ## Runs every panel query and rule of deploy/observability in a real Prometheus that scrapes three nodes.
	$(STEP) "dashboards and alerts"
	@tools/install prometheus
	@$(BINARY)
	python3 -B tests/dashboards $(KELDA)

languages: tools ## Runs programs on generated stubs in Go, Java, Python, TypeScript, C++ and Ruby.
	$(STEP) "languages"
	@tools/install languages
	@$(BINARY)
	examples/languages/run.sh $(KELDA)

browser: tools ## Lets Chromium open the page of the TypeScript client, and pages of other origins that try to use a broker.
	$(STEP) "browser"
	@tools/install chromium clients
	@$(BINARY)
	tests/browser.sh $(KELDA)
	$(MAKE) -C clients/node browser KELDA=$(abspath $(KELDA))

test_cluster: tools ## Starts clusters of two and three nodes by hand, and kills a leader under load.
	$(STEP) "cluster"
	@$(BINARY)
	tests/test_cluster.sh $(KELDA)

compose-test: tools ## Runs docker-compose.yml on an engine of its own, and kills a leader under load; installs Docker if it is missing.
	$(STEP) "Docker Compose"
	@$(BINARY)
	IMAGE_BINARY=$(IMAGE_BINARY) tests/compose/run.sh $(KELDA)

# The API types are large: optimising and vetting them would take longer than the test.
kubernetes: tools ## Checks deploy/kubernetes against the API types, and starts nodes with the arguments of its pods.
	$(STEP) "Kubernetes"
	@tools/install go
	@$(BINARY)
	cd tests/kubernetes && go test -count=1 -vet=off -gcflags='k8s.io/...=-N -l' . -kelda "$(abspath $(KELDA))"

# The build of tomorrow takes the name of the binary, which is then given back.
rolling: tools ## Rolls a build that stands for the next version through a cluster of this one, and back.
	$(STEP) "rolling upgrade"
	@$(BUILD) --quiet --test cli --features kelda-cli/tomorrow
	cp target/debug/kelda target/debug/kelda-tomorrow
	@$(BUILD) --quiet
	cargo test --workspace --locked --test rolling -- --ignored

# In its directory, for the flags in its .cargo.
simulation: tools ## Simulates clusters whose nodes, disks and network fail, SEEDS of them with FAULTS from seed FROM on.
	$(STEP) "simulation"
	cd tests/simulation && cargo test --locked --quiet
	@mkdir -p tests/simulation/target
	cd tests/simulation && cargo run --locked --quiet -- $(SEEDS) --faults $(FAULTS) --from $(FROM) --report target/report.jsonl

fuzz: tools ## Fuzzes every decoder for FUZZ_SECONDS each, where a nightly toolchain is installed.
	$(STEP) "fuzzing"
	tools/fuzz $(FUZZ_SECONDS)

fuzz-build: tools
	$(STEP) "fuzz targets"
	tools/fuzz build

bench: tools ## Measures Kelda beside the raw disk and writes bench/results/ (BENCH=name for one of them).
	$(RELEASE)
	target/release/kelda-bench $(BENCH)

chaos: tools ## Injects faults into clusters under load, some forty minutes of them, and writes bench/results/ (CHAOS="--scale 0.1" for less).
	$(RELEASE)
	KELDA_TEST_BINARY=$(CURDIR)/target/release/kelda KELDA_TEST_VOLUME_BYTES=1MiB \
		cargo test --workspace --locked --test chaos -- inject-faults $(CHAOS)
