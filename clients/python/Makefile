# The Python client. Everything that is built or installed goes into build/.
PYTHON ?= python3
PROTO := ../../proto
BIN := build/venv/bin
PIP := $(BIN)/python -m pip --quiet --disable-pip-version-check
INSTALLED := build/venv/installed
RELEASES := $(wildcard ../../tests/releases/*/clients/python/program.py)
# pip compiles nothing, which is faster. Then Python must keep what it compiles, or every start is slow.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: check generate driver docs package smoke

check: $(INSTALLED) docs
	$(BIN)/ruff format --check --quiet
	$(BIN)/ruff check --quiet
	$(BIN)/mypy
	$(BIN)/pytest --quiet

generate: $(INSTALLED)
	rm -f src/kelda/v1/*_pb2* src/kelda/errors/_reasons.py
	PATH="$(CURDIR)/$(BIN):$$PATH" python -m grpc_tools.protoc -I $(PROTO) --python_out=src --mypy_out=quiet:src \
		$(PROTO)/kelda/v1/*.proto
	PATH="$(CURDIR)/$(BIN):$$PATH" python -m grpc_tools.protoc -I $(PROTO) --grpc_python_out=src --mypy_grpc_out=quiet:src \
		$(PROTO)/kelda/v1/*_service.proto
	$(BIN)/python -m grpc_tools.protoc -I $(PROTO) --include_source_info -o build/errors.binpb kelda/v1/errors.proto
	$(BIN)/python scripts/reasons.py build/errors.binpb > src/kelda/errors/_reasons.py

# The first run compiles the modules, so that the runner does not wait for that.
driver: $(INSTALLED)
	install -m 755 conformance/driver.sh build/driver
	: | build/driver

docs: $(INSTALLED)
	PYTHONPATH=src $(BIN)/python -W error::UserWarning -m pdoc --docformat google --output-directory build/docs kelda

# The wheel is built from the sdist, which proves both.
package: $(INSTALLED)
	rm -rf build/dist
	$(BIN)/hatchling build --target sdist --directory build/dist
	$(PIP) wheel --no-deps --no-build-isolation --no-index --no-cache-dir --wheel-dir build/dist build/dist/*.tar.gz

smoke: package
	for program in $(RELEASES); do $(BIN)/mypy $$program || exit; done
	PYTHON=$(PYTHON) scripts/smoke.sh $(RELEASES)

$(INSTALLED): requirements-dev.txt
	$(PYTHON) -m venv --clear build/venv
	$(PIP) install --no-compile --requirement $<
	touch $@

include ../release.mk

api: $(INSTALLED) | $(RELEASED)
	$(BIN)/python scripts/api.py $(RELEASED)/clients/python/src src
