package collector

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/confmap/confmaptest"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/receiver/otlpreceiver"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"
)

const (
	endpoint    = "OTEL_EXPORTER_OTLP_ENDPOINT="
	credentials = "OTEL_EXPORTER_OTLP_HEADERS=Authorization=Bearer%20s3cret"
	withGzip    = "OTEL_EXPORTER_OTLP_COMPRESSION=gzip"
)

func TestAllSignalsArriveWithHeadersAndResource(t *testing.T) {
	withEachProtocol(t, func(t *testing.T, protocol string) {
		c := startCollector(t, protocol, settings{})
		n := startNode(t, protocol, endpoint+"http://"+c.address, credentials, withGzip, "OTEL_LOGS_EXPORTER=otlp",
			"OTEL_METRIC_EXPORT_INTERVAL=500", "OTEL_RESOURCE_ATTRIBUTES=team=a%2Cb", "KELDA_LOG=debug,h2=debug,hyper_util=debug")
		n.waitForExport(c)
		eventually(t, "metrics and logs arrive", func() bool {
			return c.metrics.DataPointCount() > 0 && c.logs.LogRecordCount() > 0
		})
		for _, resource := range []pcommon.Resource{
			c.traces.AllTraces()[0].ResourceSpans().At(0).Resource(),
			c.metrics.AllMetrics()[0].ResourceMetrics().At(0).Resource(),
			c.logs.AllLogs()[0].ResourceLogs().At(0).Resource(),
		} {
			require.Subset(t, resource.Attributes().AsRaw(), settings{"service.name": "kelda", "team": "a,b"})
		}
		require.Equal(t, []string{"Bearer s3cret"}, c.traces.seen()[0].headers.Get("authorization"))
		require.NotContains(t, n.log(), "s3cret")
	})
}

func TestOnlyTheCommonEndpointGetsThePathOfASignal(t *testing.T) {
	t.Parallel()
	c := startCollector(t, "http/protobuf", settings{"traces_url_path": "/spans", "metrics_url_path": "/otlp/v1/metrics"})
	startNode(t, "http/protobuf", endpoint+"http://"+c.address+"/otlp/", "OTEL_METRIC_EXPORT_INTERVAL=500",
		"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://"+c.address+"/spans").waitForExport(c)
	eventually(t, "metrics arrive", func() bool { return c.metrics.DataPointCount() > 0 })
}

func TestThePortOfTheOtherProtocolGetsAdvice(t *testing.T) {
	withEachProtocol(t, func(t *testing.T, protocol string) {
		c := startCollector(t, protocol, settings{})
		// No protocol means gRPC.
		other := map[string]string{"grpc": "http/protobuf", "http/protobuf": ""}[protocol]
		startNode(t, other, endpoint+"http://"+c.address).waitForLog("set OTEL_EXPORTER_OTLP_PROTOCOL=" + protocol)
	})
}

func TestABusyCollectorIsRetriedWithBackoff(t *testing.T) {
	withEachProtocol(t, func(t *testing.T, protocol string) {
		c := startCollector(t, protocol, settings{}, slices.Repeat([]error{errors.New("memory is short")}, 5)...)
		n := startNode(t, protocol, endpoint+"http://"+c.address)
		n.waitForExport(c)
		n.waitForLog("memory is short")
		require.Zero(t, n.spans("dropped"))
		calls := c.traces.seen()
		require.GreaterOrEqual(t, calls[5].at.Sub(calls[4].at), 800*time.Millisecond)
	})
}

func TestARetryWaitsAsLongAsTheCollectorAsks(t *testing.T) {
	withEachProtocol(t, func(t *testing.T, protocol string) {
		delay := &errdetails.RetryInfo{RetryDelay: durationpb.New(2 * time.Second)}
		throttled, err := status.New(codes.ResourceExhausted, "slow down").WithDetails(delay)
		require.NoError(t, err)
		c := startCollector(t, protocol, settings{}, throttled.Err())
		n := startNode(t, protocol, endpoint+"http://"+c.address)
		n.waitForExport(c)
		require.Zero(t, n.spans("dropped"))
		calls := c.traces.seen()
		require.GreaterOrEqual(t, calls[1].at.Sub(calls[0].at), 2*time.Second)
	})
}

func TestARefusalIsNotRetriedAndIsLoggedWithoutTheCredentials(t *testing.T) {
	withEachProtocol(t, func(t *testing.T, protocol string) {
		c := startCollector(t, protocol, settings{}, status.Error(codes.Unauthenticated, "token s3cret has expired"))
		n := startNode(t, protocol, endpoint+"http://"+c.address, credentials)
		n.waitForLog("token … has expired")
		n.call()
		n.waitForExport(c)
		require.Equal(t, c.traces.seen()[0].spans, n.spans("dropped"))
		require.NotContains(t, n.log(), "s3cret")
	})
}

func TestTheCollectorOfComposeServesBothProtocols(t *testing.T) {
	file, err := confmaptest.LoadConf("../../../deploy/observability/collector.yml")
	require.NoError(t, err)
	section, err := file.Sub("receivers::otlp")
	require.NoError(t, err)
	config := otlpreceiver.NewFactory().CreateDefaultConfig().(*otlpreceiver.Config)
	require.NoError(t, section.Unmarshal(config))
	require.True(t, config.Protocols.GRPC.HasValue() && config.Protocols.HTTP.HasValue())
	require.Equal(t, "0.0.0.0:4317", config.Protocols.GRPC.Get().NetAddr.Endpoint)
	require.Equal(t, "0.0.0.0:4318", config.Protocols.HTTP.Get().ServerConfig.NetAddr.Endpoint)
}
