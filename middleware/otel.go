package middleware

import (
	"errors"
	"log/slog"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/tracing"
	"github.com/mqbridge/mqb/middleware/internal/otlp"
	"github.com/mqbridge/mqb/route"
)

func otelType() connectors.MiddlewareType {
	t := writeRuleType("otel", route.MiddlewareCapabilities{}, func() any { return new(OtelConfig) })
	t.Input = true
	return connectors.MiddlewareType{MiddlewareType: t, ConfigureWrites: func(any, *connectors.WritePolicy) {}}
}

// OtelConfig configures otel.
type OtelConfig struct {
	Endpoint string `yaml:"endpoint" names:"url" doc:"The collector, such as http://collector:4318. The default is OTEL_EXPORTER_OTLP_ENDPOINT."`
	Protocol string `yaml:"protocol" enum:"http/protobuf|grpc" doc:"The default is http/protobuf. Without endpoint, it is OTEL_EXPORTER_OTLP_PROTOCOL."`
	// Headers is a pointer so that the struct stays comparable.
	Headers     *map[string]string `yaml:"headers" secret:"true" doc:"Headers of each request to the collector, for example Authorization."`
	ServiceName string             `yaml:"service_name" doc:"The default is OTEL_SERVICE_NAME, or mqb."`
	SampleRatio *float64           `yaml:"sample_ratio" min:"0" max:"1" doc:"The share of records without a traceparent that are traced. Others follow their sender. The default is OTEL_TRACES_SAMPLER, or 1."`
	TLS         connectors.TLS     `yaml:"tls" doc:"Certificates for an https:// endpoint."`
}

var _ tracing.Step[connectors.Site] = (*OtelConfig)(nil)

// Summary implements route.Summarizer.
func (*OtelConfig) Summary() string {
	return "Exports [traces](../../operation/monitoring.md#trace-records) over OTLP: a span for each record, and one for each write. The metadata `traceparent` joins the spans of all hops. " +
		"List it once, at any place. `otel: {}` uses the standard `OTEL_*` variables. Without a collector, it has no effect.\n\n" +
		"A record has a consumer span such as `process orders`, and a producer span such as `send http` for each output. They are named after the endpoint's " +
		"topic, queue or table, or else its type. Further attributes are `messaging.system`, `messaging.destination.name`, `mqb.epoch`, `mqb.ordinal`, " +
		"`mqb.output`, `mqb.failed_attempts` and `mqb.dlq.entry`. On one of several outputs, the step leaves the others untraced.\n\n" +
		"| Variables | Set |\n" +
		"|---|---|\n" +
		"| `OTEL_EXPORTER_OTLP_` with `ENDPOINT`, `PROTOCOL`, `HEADERS`, `COMPRESSION`, `TIMEOUT` | the requests |\n" +
		"| `OTEL_EXPORTER_OTLP_` with `CERTIFICATE`, `CLIENT_CERTIFICATE`, `CLIENT_KEY`, `INSECURE` | TLS |\n" +
		"| `OTEL_SERVICE_NAME`, `OTEL_RESOURCE_ATTRIBUTES` | the resource |\n" +
		"| `OTEL_TRACES_SAMPLER`, `OTEL_TRACES_SAMPLER_ARG` | the sampler |\n" +
		"| `OTEL_BSP_` with `MAX_QUEUE_SIZE`, `MAX_EXPORT_BATCH_SIZE`, `SCHEDULE_DELAY` | the batches |\n" +
		"| `OTEL_SDK_DISABLED=true`, `OTEL_TRACES_EXPORTER=none` | no traces |\n\n" +
		"`OTEL_EXPORTER_OTLP_TRACES_…` overrides `OTEL_EXPORTER_OTLP_…`, and other variables aren't read. With an invalid value, such as the protocol " +
		"`http/json`, the route warns and runs without traces."
}

func (c *OtelConfig) resolve(getenv func(string) string) (*otlp.Settings, error) {
	keys := otlp.Keys{Endpoint: c.Endpoint, Protocol: c.Protocol, ServiceName: c.ServiceName, SampleRatio: c.SampleRatio, TLS: c.TLS}
	if c.Headers != nil {
		keys.Headers = *c.Headers
	}

	return otlp.Resolve(keys, getenv)
}

// Validate checks the keys. It ignores the variables, because a stored route must be valid on each node.
func (c *OtelConfig) Validate(route.Side) []error {
	errs := c.TLS.Validate()
	if _, err := c.resolve(func(string) string { return "" }); err != nil && !errors.Is(err, otlp.ErrOff) {
		errs = append(errs, err)
	}

	return errs
}

// Remarks warns if this process would export nothing.
func (c *OtelConfig) Remarks(route.Side) []string {
	if _, err := c.resolve(os.Getenv); err != nil {
		return []string{err.Error()}
	}

	return nil
}

// HasSettings reports whether any key is set.
func (c *OtelConfig) HasSettings() bool { return *c != OtelConfig{} }

// Contradicts reports whether other is an otel with different settings.
func (c *OtelConfig) Contradicts(other any) bool {
	otel, ok := other.(*OtelConfig)
	return ok && c.HasSettings() && otel.HasSettings() && !reflect.DeepEqual(c, otel)
}

// OpenTracer is called by the node. It returns nil if there is no collector, or if the variables are
// unusable: a platform may set them for all its programs, so they must not stop a route.
func (c *OtelConfig) OpenTracer(site connectors.Site, log *slog.Logger) (*tracing.Tracer, error) {
	settings, err := c.resolve(os.Getenv)
	if errors.Is(err, otlp.ErrOff) {
		log.Info("otel: " + err.Error())
		return nil, nil
	}

	var tracer *tracing.Tracer
	if err == nil {
		settings.Tracer.KeepsParents = site.Spec.FaithfulCopy || slices.ContainsFunc(site.Spec.Outputs(), authenticatesParent)
		if tracer, err = settings.Open(site, log); c.TLS.Given() {
			return tracer, err // the route names these files itself
		}
	}

	if err != nil {
		log.Warn("otel: exports no traces: "+err.Error()+" (check the OTEL_* variables; records are not affected)", logging.Surprise)
	}

	return tracer, nil
}

// authenticatesParent reports whether a new traceparent would make the messages of an output undecryptable.
func authenticatesParent(leg route.OutputLeg) bool {
	return slices.ContainsFunc(leg.Middlewares(), func(m route.Middleware) bool {
		config, ok := m.Config.(*EncryptionConfig)
		return ok && slices.ContainsFunc(config.AuthenticateMetadata, func(name string) bool {
			return strings.EqualFold(name, tracing.ParentKey) || strings.EqualFold(name, tracing.StateKey)
		})
	})
}
