# For the target `api` of each client: the sources of the latest release, from the git history.
ROOT := $(abspath ../..)
LATEST_RELEASE ?= $(shell sed -n 's/^export LATEST_RELEASE = //p' $(ROOT)/Makefile)
RELEASED := $(ROOT)/target/api/$(LATEST_RELEASE)/$(notdir $(CURDIR))
# CI keeps this folder between its runs.
KEPT := $(ROOT)/target/releases/$(LATEST_RELEASE)

.PHONY: api

$(RELEASED):
	@git cat-file -e '$(LATEST_RELEASE)^{commit}' || { echo "this clone lacks the latest release: run git fetch --unshallow" >&2; exit 1; }
	mkdir -p $@.part $(KEPT)
	git -C $(ROOT) archive $(LATEST_RELEASE) | tar -x -C $@.part
	mv $@.part $@
