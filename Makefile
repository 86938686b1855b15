# Every target has one sentence: `make help`.
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory
export PATH := $(CURDIR)/.tools/bin:$(PATH)
export CARGO_TERM_COLOR ?= auto
export RUSTC_WRAPPER ?= $(CURDIR)/tools/rustc-wrapper

# Arguments of `make run`, such as `make run ARGS="--port 9090"`.
ARGS ?=
# Which binary `make run` builds: local, or release, which takes three times as long to build.
PROFILE ?= local
# Seconds that each fuzz target runs.
FUZZ_SECONDS ?= 10
# How many seeds the simulation runs, with which faults (mixed, power, busy, far, rows, storm or large), and from which seed on.
SEEDS ?= 50
FAULTS ?= mixed
FROM ?= 1
# Which benchmark `make bench` runs: see `cargo run -p kelda-bench -- --help`.
BENCH ?= all
# Which faults `make chaos` injects and how often, such as "--scale 0.1", "groups" or "kill-leader wipe": see tests/chaos/main.rs.
CHAOS ?=
# The binary in the image of `make compose-test`: prebuilt, the debug binary; or source, a build inside Docker.
IMAGE_BINARY ?= prebuilt
# The folders in clients/ whose Makefiles are called.
CLIENTS ?= rust python go node java
# The broker that scripts test. With BUILT=yes it is not built first.
KELDA ?= target/debug/kelda
# Makes a target of each client.
EACH_CLIENT = for client in $(CLIENTS); do echo "-- $$client"; $(MAKE) -C clients/$$client $(1); done
# The part of a test's name that `make one` looks for.
T ?=
# The release that `make rolling` starts from; tests/support/releases/mod.rs names it too.
LATEST_RELEASE = 0388e2d
# The commit of a new release, for `make record-release`.
COMMIT ?=
# Workspaces with a lock file of their own, beside the one at the top.
OTHER_WORKSPACES = fuzz tests/simulation
# Makes target/debug/kelda as the tests do: another set of packages would have other features, and build them anew.
BUILD = cargo test --workspace --locked --tests --no-run
BINARY = $(if $(BUILT),,$(BUILD) --quiet)
# One release build for benchmarks and faults, for the same reason.
RELEASE = cargo build --release --locked -p kelda-cli -p kelda-bench

# No target makes a file of its name.
.PHONY: $(shell sed -nE 's/^([a-z][a-z0-9_-]*):.*/\1/p' Makefile)

help: ## Lists the targets.
	@sed -nE 's/^([a-z0-9_-]+):[^#]*## (.*)/\1|\2/p' $(MAKEFILE_LIST) | while IFS='|' read -r name text; do printf '  %-12s %s\n' "$$name" "$$text"; done

run: ## Builds a broker quickly and runs it on this machine, with its data in ./kelda-data (PROFILE=release for the fast one).
	@tools/install system
	@echo "building target/$(PROFILE)/kelda (the first build takes some minutes)"
	cargo build --profile $(PROFILE) --locked -p kelda-cli
	$(if $(filter local,$(PROFILE)),@echo "this is the profile local: it builds faster and runs slower than make run PROFILE=release")
	@echo "running target/$(PROFILE)/kelda dev $(ARGS): a one-node broker on loopback; Ctrl-C stops it"
	@exec target/$(PROFILE)/kelda dev $(ARGS)

# The three tiers of docs/internals/testing.md. tools/steps times each target, and runs those after a "|" beside those before it, at the
# lowest priority: tests with real nodes mostly wait. Those targets must not depend on time or replace target/debug/kelda.
check: tools ## Runs format, clippy and the unit tests; needs only Rust and a C compiler.
	@tools/steps 'fmt-check lint unit-tests'

test: tools ## Runs every Rust test that needs no root, a short simulation and the walk-throughs; installs nothing.
	@tools/install test
	@BUILT=yes tools/steps build 'rust-tests doc-tests examples | short-simulation'

# `lint` and `doc` lock target/debug: they begin when `root-tests` has begun, and BUILT keeps the other tests from waiting for them.
# `clients` needs that lock, and the last steps use what `drivers` has built.
test-all: ## Runs the rest: linters, clients, browser, containers, cut networks, upgrades, fuzzing; installs its tools.
	@BUILT=yes tools/steps 'install-all build-all | latest-release fuzz-build' \
		'root-tests cookbook http h2spec tls python legacy workers oidc dashboards languages test_cluster compose-test install-test kubernetes | drivers lint doc install-git-test' \
		'generate-check clients schemas collector connect browser console conformance-run fuzz | fmt-check buf deny lint-all tool-tests figures-check oracles simulation'

one: tools ## Runs the tests that have T in their name, and builds no more than they need: make one T=name.
	@[[ -n '$(T)' ]] || { echo "name a test, or a part of its name: make one T=acknowledged_records" >&2; exit 2; }
	@tools/install test
	@python3 -B tools/runner '$(T)'

verify: tools ## Runs format, clippy, contract, dependencies, docs and the Rust tests: the checks that a change of the broker meets first.
	@tools/steps 'fmt-check buf deny lint doc unit'

tools:
	@tools/install system

install-all:
	@tools/install all

build: tools
	$(BUILD)

# The build of the next version takes the name of the binary, and the last build gives it back. Optimising it would take longer
# than its tests. The example gives the dependencies the features that they have in the build of the tests.
build-all: tools
	cargo build --workspace --locked --quiet --bin kelda --example fixture --features kelda-cli/tomorrow \
		$(foreach crate,proto legacy machine storage server,--config profile.dev.package.kelda-$(crate).opt-level=0)
	cp target/debug/kelda target/debug/kelda-tomorrow
	cargo test --workspace --locked --no-run --quiet

latest-release: tools
	tools/build-release $(LATEST_RELEASE)

fmt: tools ## Formats the Rust sources.
	cargo fmt --all
	for workspace in $(OTHER_WORKSPACES); do cargo fmt --manifest-path $$workspace/Cargo.toml; done

fmt-check: tools
	cargo fmt --all --check
	for workspace in $(OTHER_WORKSPACES); do cargo fmt --manifest-path $$workspace/Cargo.toml --check; done

lint: tools ## Runs clippy over the workspace and refuses any warning.
	cargo clippy --workspace --all-targets --locked -- -D warnings

lint-all: tools ## Runs the linters and type checkers on all other code: scripts, workflows, the fuzz targets, the simulation.
	tools/lint
	for workspace in $(OTHER_WORKSPACES); do (cd $$workspace && cargo clippy --all-targets --locked --quiet -- -D warnings); done

doc: tools ## Builds the documentation of the crates and refuses broken links.
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked --quiet

unit: rust-tests doc-tests

unit-tests: tools
	cargo test --workspace --locked --lib --bins --quiet --config 'target."cfg(all())".runner = ["$(CURDIR)/tools/unless-passed"]'

rust-tests: tools
	python3 -B tools/runner

doc-tests: tools
	cargo test --workspace --locked --doc --quiet

root-tests: tools ## Runs the Rust tests that cut networks or fill disks, which need root, the rolling upgrades, and those of `make s3`.
	@tools/install ip openssl seaweedfs
	@$(if $(BUILT),,$(MAKE) build-all latest-release)
	python3 -B tools/runner --ignored

s3: tools ## Backs up to a real S3 server that stops, refuses, or holds a damaged object.
	@tools/install test openssl seaweedfs
	python3 -B tools/runner backup::s3

tool-tests:
	@tools/install buf
	python3 -B -m unittest discover -s tools/baseline
	python3 -B tools/linting/test_lint.py
	python3 -B .ci/test_cache.py
	python3 -B -m unittest discover -s tools/runner
	python3 -B -m unittest discover -s bench/report
	python3 -B -m unittest discover -s bench/peers

figures-check:
	python3 -B bench/report --check

deny: tools ## Checks licences, banned crates and sources of the dependencies, and advisories where their database can be fetched.
	@tools/install deny
	cargo deny --locked check --hide-inclusion-graph bans licenses sources
	@if cargo deny --locked fetch db >/dev/null 2>&1; then \
		cargo deny --locked check --disable-fetch --hide-inclusion-graph advisories; \
	else \
		echo "advisories not checked: their database cannot be fetched from here"; \
	fi

buf: ## Lints the protos, and compares them with the baseline of every release.
	@tools/install buf
	buf lint proto
	python3 -B tools/baseline check

baseline: ## Records the protos of a new release, once: make baseline COMMIT=abc1234.
	@tools/install buf
	python3 -B tools/baseline record '$(COMMIT)'

record-release: build ## Records all that later builds must keep of a new release, once: make record-release COMMIT=abc1234.
	@[[ -n '$(COMMIT)' ]] || { echo "name the release: make record-release COMMIT=abc1234" >&2; exit 2; }
	tools/build-release '$(COMMIT)'
	target/debug/kelda-record-data '$(COMMIT)'
	RECORD_COMMIT='$(COMMIT)' RECORD_BINARY='$(CURDIR)/target/releases/$(COMMIT)/kelda' $(MAKE) one T=this_build_has_every_line_of_every_release
	$(MAKE) baseline

package: ## Builds the release binary, and puts a tarball, a Debian package and their checksums into dist/; needs no root.
	tools/package

generate: ## Regenerates the stubs of all clients from proto/, and docs/use/ten-tasks.md from their examples.
	@tools/install clients
	$(call EACH_CLIENT,generate)
	tools/ten-tasks

generate-check:
	@tools/unchanged "$(MAKE) generate" clients gen docs/use/ten-tasks.md

clients: clients-check clients-smoke ## Checks each client, and runs its package with quick start and examples against a broker (CLIENTS=go for one).

clients-check: tools
	@tools/install clients
	$(call EACH_CLIENT,check)

clients-smoke: tools
	@tools/install clients
	@$(BINARY)
	tools/with-broker $(KELDA) $(SHELL) -ec '$(call EACH_CLIENT,smoke)'

conformance: drivers conformance-run ## Proves all clients against a cluster with faults, and compares the table in clients/README.md.

drivers: tools
	@tools/install clients
	$(call EACH_CLIENT,driver)

conformance-run: tools
	@$(BINARY)
	@mkdir -p target
	python3 -B clients/conformance --kelda $(KELDA) --table target/conformance.md
	@tools/unchanged "$(MAKE) conformance-table" clients/README.md

conformance-table:
	@grep -q '^<!-- conformance: begin' clients/README.md || { echo "clients/README.md has lost its marks" >&2; exit 1; }
	@sed -i -e '/^<!-- conformance: begin/r target/conformance.md' \
		-e '/^<!-- conformance: begin/,/^<!-- conformance: end/{/^|/d}' clients/README.md

cookbook: tools ## Runs the grpcurl commands of docs/use/grpc.md word for word, and checks their output.
	@tools/install grpcurl jq
	@$(BINARY)
	tools/with-broker $(KELDA) timeout 300 tests/cookbook.sh

http: tools ## Runs the curl commands of docs/use/http.md word for word, and checks their output.
	@tools/install curl jq
	@$(BINARY)
	tools/with-broker $(KELDA) timeout 300 tests/http.sh

schemas: tools ## Runs the walk-through of docs/use/typed-topics.md word for word, and checks its output.
	@tools/install buf clients curl
	@$(BINARY)
	tools/with-broker $(KELDA) timeout 600 tests/schemas.sh

oracles: tools ## Compares typed topics with buf breaking, protovalidate-go, protobuf-es and CEL's conformance cases.
	@tools/install buf clients
	$(if $(BUILT),,cargo test --workspace --locked --no-run --quiet)
	for oracle in tests/oracles/*/run; do echo "-- $$oracle"; $$oracle; done

connect: tools ## Calls every method with connect-es and connect-go, some with buf curl, and validates the OpenAPI document.
	@tools/install buf clients curl jq
	@$(BINARY)
	tests/connect/run.sh $(KELDA)

connect-conformance: tools ## Runs Connect's conformance suite against the layer that translates it; needs an idle machine.
	@tools/install buf clients
	cargo build --workspace --locked --quiet --example proxy
	tests/connect/conformance.sh target/debug/examples/proxy

console-tools: tools
	@tools/install buf chromium curl nginx
	npm ci --prefer-offline --ignore-scripts --prefix tests/console

console: console-tools ## Checks the types of the console, and lets Chromium drive every view against three secured nodes.
	@$(BINARY)
	tests/console/check.sh
	node --test tests/console/unit/*.js
	KELDA=$(KELDA) timeout 900 node --test-reporter=spec tests/console/suite.js

tls: tools ## Runs curl, grpcurl and testssl.sh against a node with TLS.
	@tools/install curl grpcurl jq testssl
	@$(BINARY)
	timeout 300 tests/tls.sh $(KELDA)

h2spec: tools ## Runs h2spec, which knows what HTTP/2 demands, against the port for clients.
	@tools/install h2spec
	@$(BINARY)
	tests/h2spec.sh $(KELDA)

examples: tools ## Runs the walk-through of examples/orders word for word.
	@$(BINARY)
	examples/orders/walkthrough.sh $(KELDA)

python: tools ## Runs the Python of docs/use/clients.md against three nodes.
	@tools/install grpcio
	@$(BINARY)
	tests/python.sh $(KELDA)

legacy: tools ## Runs a Python program for the first release against --legacy-port.
	@tools/install grpcio
	@$(BINARY)
	tests/legacy.sh $(KELDA)

workers: tools ## Runs the workers of examples/workers against a broker, breaks their streams, and checks their results.
	@tools/install grpcio grpcurl jq
	@$(BINARY)
	.tools/venv/bin/python tests/workers.py $(KELDA)

dashboards: tools ## Runs every panel query and rule of deploy/observability in a real Prometheus that scrapes three nodes.
	@tools/install prometheus
	@$(BINARY)
	python3 -B tests/dashboards $(KELDA)

collector: tools ## Lets nodes export to the OTLP receiver of the OpenTelemetry Collector, with both protocols, TLS and failures.
	@tools/install go
	@$(BINARY)
	cd tests/collector && go test -count=1 -vet=off -parallel=6 . -kelda "$(abspath $(KELDA))"

oidc: tools ## Lets a node accept the tokens of a real OIDC provider, which changes its keys and stops.
	@tools/install oidc
	@$(BINARY)
	node tests/oidc/provider.test.mjs $(KELDA)

languages: tools ## Runs programs on generated stubs in Go, Java, Python, TypeScript, C++ and Ruby.
	@tools/install languages
	@$(BINARY)
	examples/languages/run.sh $(KELDA)

browser: tools ## Lets Chromium open the page of the TypeScript client, and pages of other origins that try to use a broker.
	@tools/install chromium clients
	@$(BINARY)
	tests/browser.sh $(KELDA)
	$(MAKE) -C clients/node browser KELDA=$(abspath $(KELDA))

test_cluster: tools ## Starts clusters of two and three nodes by hand, and kills a leader under load.
	@$(BINARY)
	tests/test_cluster.sh $(KELDA)

compose-test: tools ## Runs docker-compose.yml on an engine of its own, and kills a leader under load; needs root.
	@$(BINARY)
	IMAGE_BINARY=$(IMAGE_BINARY) tests/compose/run.sh $(KELDA)

install-test: tools ## Installs the Debian package and the tarball in namespaces of their own, and runs the quick start; needs root.
	@$(BINARY)
	tests/install/packages.sh $(KELDA)

install-git-test: tools ## Runs cargo install on a git URL outside the checkout, and the quick start; checks the commit in --version.
	@$(BINARY)
	tests/install/version.sh
	tests/install/git.sh

manifests: ## Regenerates deploy/kubernetes from the Helm chart.
	@tools/install helm
	tools/manifests

# The API types are large: optimising and vetting them would take longer than the test. tools/linting/checks.py shares the flags.
kubernetes: tools ## Checks the Helm chart and its manifests, and updates running nodes under a real API server and controller manager.
	@tools/install kubernetes
	helm lint --strict --quiet deploy/helm/kelda
	@tools/unchanged tools/manifests deploy/kubernetes
	@$(BINARY)
	cd tests/kubernetes && go test -count=1 -vet=off -gcflags='k8s.io/...=-N -l' . -kelda "$(abspath $(KELDA))"

rolling: build-all latest-release ## Rolls this build through a cluster of the latest release, and one that stands for the next version through a cluster of this build.
	python3 -B tools/runner rolling::

# In its directory, for the flags in its .cargo.
simulation: tools ## Simulates clusters whose nodes, disks and network fail, SEEDS of them with FAULTS from seed FROM on.
	@mkdir -p tests/simulation/target
	cd tests/simulation && cargo run --locked --quiet -- $(SEEDS) --faults $(FAULTS) --from $(FROM) --report target/report.jsonl

# The seeds that have found a bug, and those that find the planted ones.
short-simulation: tools
	cd tests/simulation && cargo test --locked --quiet

fuzz: tools ## Fuzzes every decoder for FUZZ_SECONDS each, where a nightly toolchain is installed.
	tools/fuzz $(FUZZ_SECONDS)

fuzz-build: tools
	tools/fuzz build

bench: tools ## Measures Kelda beside the raw disk, and writes bench/results/ and docs/reference/benchmarks.md (BENCH=name for one of them).
	$(RELEASE)
	target/release/kelda-bench $(BENCH)
	python3 -B bench/report

bench-peers: tools ## Measures nine cases beside NATS, Kafka, Redis and RabbitMQ, and writes bench/results/ and docs/reference/benchmarks.md.
	$(RELEASE)
	python3 -B bench/peers --kelda target/release/kelda
	python3 -B bench/report

bench-console: console-tools ## Measures the console in Chromium, and writes bench/results/ and docs/reference/benchmarks.md.
	$(RELEASE)
	KELDA=target/release/kelda node bench/console/main.js
	python3 -B bench/report

chaos: tools ## Injects faults into clusters under load, some forty minutes of them, and writes bench/results/ (CHAOS="--scale 0.1" for less).
	$(RELEASE)
	$(BUILD) --quiet
	trap 'python3 -B bench/report' EXIT; \
		KELDA_TEST_BINARY=$(CURDIR)/target/release/kelda KELDA_TEST_VOLUME_BYTES=1MiB target/debug/kelda-chaos $(CHAOS)
