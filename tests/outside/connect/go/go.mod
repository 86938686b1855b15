module github.com/kelda-io/kelda/tests/outside/connect/go

go 1.27.0

require (
	connectrpc.com/connect v1.21.1
	google.golang.org/protobuf v1.36.12
)
