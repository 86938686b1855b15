# The Go client. `smoke` needs a broker at $KELDA_SERVER, and its binary in $TEST_KELDA_BINARY or on the PATH.
MODULE := github.com/kelda-io/kelda/clients/go
PROTO := ../../proto
PROTOS := $(sort $(patsubst $(PROTO)/%,%,$(wildcard $(PROTO)/kelda/v1/*.proto)))
# The M options move the stubs into this module, whatever go_package says. The package that it names forwards to them.
OPTIONS := "module=$(MODULE)" $(foreach file,$(PROTOS),, "M$(file)=$(MODULE)/keldav1;keldav1")
plugin = {"local": "build/bin/protoc-gen-$(1)", "out": ".", "opt": [$(OPTIONS)]}

.PHONY: check generate driver smoke race

check:
	@unformatted=$$(gofmt -s -l .) && test -z "$$unformatted" || { echo "run gofmt -s -w on: $$unformatted"; exit 1; }
	go mod tidy -diff
	go mod tidy -C tools -diff
	go vet -tags smoke ./...
	go vet -C tools ./...
	go test ./...

generate:
	go build -C tools -o ../build/bin/ tool ./protoc-gen-reasons
	rm -f *.pb.go keldav1/*.pb.go
	@buf generate $(PROTO) --path $(PROTO)/kelda/v1 \
		--template '{"version": "v2", "plugins": [$(call plugin,go), $(call plugin,go-grpc), $(call plugin,reasons)]}'
	go run -C tools ./forward ../keldav1 >../../gen/go/kelda/v1/forward.go

driver:
	go build -C tools -o ../build/driver ./driver

smoke:
	go test -tags smoke -count=1 ./keldatest
	go run -C tools ./smoke ..

# Not a part of `check`: it compiles all dependencies a second time.
race:
	go test -race ./...

include ../release.mk

APIDIFF := go run golang.org/x/exp/cmd/apidiff@v0.0.0-20261121134650-e1094eeca1b5

# apidiff only reports. The interfaces of the stubs may gain methods.
api: | $(RELEASED)
	cd $(RELEASED)/clients/go && $(APIDIFF) -m -w $(RELEASED)/exports $(MODULE)
	$(APIDIFF) -m -incompatible $(RELEASED)/exports $(MODULE) >$(RELEASED)/changes
	! grep -Ev '^- \./keldav1\.[A-Za-z]+Service(Client|Server)\.[A-Za-z]+: added$$' $(RELEASED)/changes
