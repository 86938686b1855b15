package kelda

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/emptypb"
)

func TestTheErrorOfAProxyNamesItsSetting(t *testing.T) {
	for _, it := range []struct {
		status      int
		isHTTP2     bool
		setting     string
		isRetryable bool
	}{
		{http.StatusRequestEntityTooLarge, true, "client_max_body_size", false},
		{http.StatusBadGateway, true, "grpc_pass", true},
		{http.StatusGatewayTimeout, true, "grpc_read_timeout", true},
		{http.StatusBadRequest, false, "http2", true},
	} {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(it.status) }))
		server.Config.Protocols = &http.Protocols{}
		server.Config.Protocols.SetHTTP1(true)
		server.Config.Protocols.SetUnencryptedHTTP2(it.isHTTP2)
		server.Start()
		t.Cleanup(server.Close)
		client := connect(t, []string{server.URL})
		r, _ := client.newRoute(t.Context(), client.nodes.all[0], mainLane)
		var err *Error
		// An HTTP/1 server may close the connection before the client has read its answer.
		until(t, func() bool {
			err = r.explain(r.conn.Invoke(r.ctx, "/any/call", &emptypb.Empty{}, &emptypb.Empty{}))
			return it.isHTTP2 || strings.Contains(err.Message, "proxy")
		})
		r.cancel(nil)
		if !strings.Contains(err.Message, "proxy") || !strings.Contains(err.Message, it.setting) || err.Retryable != it.isRetryable {
			t.Errorf("HTTP %d: got %v", it.status, err)
		}
	}
}
