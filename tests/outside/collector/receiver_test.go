// Package collector lets real nodes export to the OTLP receiver of the OpenTelemetry Collector.
package collector

import (
	"context"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/client"
	"go.opentelemetry.io/collector/component/componenttest"
	"go.opentelemetry.io/collector/confmap"
	"go.opentelemetry.io/collector/consumer/consumertest"
	"go.opentelemetry.io/collector/pdata/ptrace"
	"go.opentelemetry.io/collector/receiver"
	"go.opentelemetry.io/collector/receiver/otlpreceiver"
)

// settings are a part of the collector's configuration file.
type settings = map[string]any

// A collector is the receiver, with pipelines that keep all that it passes on.
type collector struct {
	address string
	traces  pipeline
	metrics consumertest.MetricsSink
	logs    consumertest.LogsSink
}

// A pipeline of traces fails as a processor would. The receiver turns its errors into responses.
type pipeline struct {
	consumertest.TracesSink
	mutex sync.Mutex
	// The outcomes of the first exports.
	errors []error
	calls  []call
}

type call struct {
	at      time.Time
	spans   int
	headers client.Metadata
}

func (p *pipeline) ConsumeTraces(ctx context.Context, traces ptrace.Traces) error {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.calls = append(p.calls, call{time.Now(), traces.SpanCount(), client.FromContext(ctx).Metadata})
	if len(p.calls) <= len(p.errors) {
		return p.errors[len(p.calls)-1]
	}
	return p.TracesSink.ConsumeTraces(ctx, traces)
}

func (p *pipeline) seen() []call {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return slices.Clone(p.calls)
}

// startCollector serves one protocol. The first exports of spans fail with the given errors.
func startCollector(t *testing.T, protocol string, server settings, errors ...error) *collector {
	c := &collector{traces: pipeline{errors: errors}}
	server["include_metadata"] = true
	key := map[string]string{"grpc": "grpc", "http/protobuf": "http"}[protocol]
	var err error
	// The receiver does not tell which port it got for 0, and another process may take a free one first.
	for range 10 {
		listener := listen(t)
		c.address = listener.Addr().String()
		require.NoError(t, listener.Close())
		server["endpoint"] = c.address
		if err = c.start(t, settings{"protocols": settings{key: server}}); err == nil {
			break
		}
	}
	require.NoError(t, err)
	return c
}

func (c *collector) start(t *testing.T, file settings) error {
	ctx, factory := context.Background(), otlpreceiver.NewFactory()
	config := factory.CreateDefaultConfig()
	require.NoError(t, confmap.NewFromStringMap(file).Unmarshal(config))
	set := receiver.Settings{TelemetrySettings: componenttest.NewNopTelemetrySettings()}
	require.NoError(t, set.ID.UnmarshalText([]byte("otlp")))
	// All three calls return the same receiver.
	_, err := factory.CreateMetrics(ctx, set, config, &c.metrics)
	require.NoError(t, err)
	_, err = factory.CreateLogs(ctx, set, config, &c.logs)
	require.NoError(t, err)
	shared, err := factory.CreateTraces(ctx, set, config, &c.traces)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, shared.Shutdown(ctx)) })
	return shared.Start(ctx, componenttest.NewNopHost())
}

func listen(t *testing.T) net.Listener {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	return listener
}
