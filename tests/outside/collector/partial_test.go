package collector

import (
	"compress/gzip"
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"go.opentelemetry.io/collector/pdata/ptrace/ptraceotlp"
	"google.golang.org/grpc"
)

// A backend rejects one span of each export. The collector's receiver never does, so this uses only its messages.
type backend struct {
	ptraceotlp.UnimplementedGRPCServer
	taken, rejected atomic.Int64
}

func (b *backend) Export(_ context.Context, request ptraceotlp.ExportRequest) (ptraceotlp.ExportResponse, error) {
	b.taken.Add(int64(request.Traces().SpanCount() - 1))
	b.rejected.Add(1)
	response := ptraceotlp.NewExportResponse()
	response.PartialSuccess().SetRejectedSpans(1)
	response.PartialSuccess().SetErrorMessage("a span is too old")
	return response, nil
}

func (b *backend) exportOverHTTP(w io.Writer, r *http.Request) error {
	plain, err := gzip.NewReader(r.Body)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(plain)
	if err != nil {
		return err
	}
	request := ptraceotlp.NewExportRequest()
	if err = request.UnmarshalProto(body); err != nil {
		return err
	}
	response, _ := b.Export(r.Context(), request)
	if body, err = response.MarshalProto(); err == nil {
		_, err = w.Write(body)
	}
	return err
}

// serve takes both protocols on one port, and only with gzip. gRPC then compresses its response too.
func (b *backend) serve(t *testing.T) string {
	rpc := grpc.NewServer()
	ptraceotlp.RegisterGRPCServer(rpc, b)
	server := http.Server{Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Grpc-Encoding") == "gzip" {
			rpc.ServeHTTP(w, r)
		} else if err := b.exportOverHTTP(w, r); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		}
	})
	listener := listen(t)
	go server.Serve(listener)
	t.Cleanup(func() { assert.NoError(t, server.Close()) })
	return listener.Addr().String()
}

func TestRejectedSpansCountAsDropped(t *testing.T) {
	withEachProtocol(t, func(t *testing.T, protocol string) {
		b := &backend{}
		n := startNode(t, protocol, endpoint+"http://"+b.serve(t), withGzip)
		n.waitForLog("a span is too old")
		eventually(t, "both ends agree", func() bool {
			return n.spans("dropped") == int(b.rejected.Load()) && n.spans("exported") == int(b.taken.Load())
		})
	})
}
