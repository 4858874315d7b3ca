package otlp

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/tracing"
)

const (
	protocolHTTP = "http/protobuf"
	protocolGRPC = "grpc"
	tracesPath   = "/v1/traces"
)

// Keys are the settings of a route. Each replaces its variable, unless it is empty.
type Keys struct {
	Endpoint, Protocol, ServiceName string
	Headers                         map[string]string
	SampleRatio                     *float64
	TLS                             connectors.TLS
}

// Settings say where spans go, and how.
type Settings struct {
	Tracer tracing.Options

	endpoint          *url.URL
	protocol          string
	headers, resource map[string]string
	tls               connectors.TLS
	timeout           time.Duration
	compresses        bool
}

// ErrOff means that no spans are wanted.
var ErrOff = errors.New("has no effect")

// Resolve combines the keys with the standard variables of OpenTelemetry. Its errors quote no values.
func Resolve(keys Keys, getenv func(string) string) (*Settings, error) {
	env := &environment{getenv: getenv}
	switch {
	case strings.EqualFold(env.text("OTEL_SDK_DISABLED"), "true"), strings.EqualFold(env.text("OTEL_TRACES_EXPORTER"), "none"):
		return nil, fmt.Errorf("%w, because OTEL_SDK_DISABLED or OTEL_TRACES_EXPORTER turns traces off", ErrOff)
	case keys.Endpoint == "" && env.text(env.exporterName("ENDPOINT")) == "":
		return nil, fmt.Errorf("%w without a collector (set endpoint, or OTEL_EXPORTER_OTLP_ENDPOINT where the route runs)", ErrOff)
	}

	s := &Settings{
		Tracer: tracing.Options{
			Sampler:    env.sampler(keys.SampleRatio),
			MaxSpans:   env.number("OTEL_BSP_MAX_QUEUE_SIZE", 65_536),
			BatchSpans: env.number("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 512),
			Delay:      time.Duration(env.number("OTEL_BSP_SCHEDULE_DELAY", 1000)) * time.Millisecond,
		},
		protocol: keys.Protocol, tls: keys.TLS, headers: map[string]string{},
		resource:   env.pairs("OTEL_RESOURCE_ATTRIBUTES"),
		timeout:    time.Duration(env.number(env.exporterName("TIMEOUT"), 10_000)) * time.Millisecond,
		compresses: env.choice(env.exporterName("COMPRESSION"), "none", "gzip") == "gzip",
	}
	s.resource["service.name"] = cmp.Or(keys.ServiceName, env.text("OTEL_SERVICE_NAME"), s.resource["service.name"], "mqb")

	// The node's credentials are for the node's collector. The author of a route must not get them.
	if keys.Endpoint == "" {
		s.useCollectorOf(env)
	} else {
		s.setEndpoint(env, "endpoint", keys.Endpoint)
	}

	s.addHeaders(env, "headers", keys.Headers)

	return s, env.err
}

func (s *Settings) useCollectorOf(env *environment) {
	env.choice("OTEL_TRACES_EXPORTER", "otlp")
	if s.protocol == "" {
		s.protocol = env.choice(env.exporterName("PROTOCOL"), protocolHTTP, protocolGRPC)
	}

	name := env.exporterName("ENDPOINT")
	endpoint := env.text(name)
	if s.protocol == protocolGRPC && !strings.Contains(endpoint, "://") {
		scheme := "https://"
		if env.choice(env.exporterName("INSECURE"), "false", "true") == "true" {
			scheme = "http://"
		}

		endpoint = scheme + endpoint
	}

	s.setEndpoint(env, name, endpoint)
	s.addHeaders(env, env.exporterName("HEADERS"), env.pairs(env.exporterName("HEADERS")))

	s.tls.CAFile = cmp.Or(s.tls.CAFile, env.text(env.exporterName("CERTIFICATE")))
	if s.tls.CertFile == "" {
		s.tls.CertFile, s.tls.KeyFile = env.text(env.exporterName("CLIENT_CERTIFICATE")), env.text(env.exporterName("CLIENT_KEY"))
	}
}

// setEndpoint adds the path of traces, except to the variable that is defined to have it.
func (s *Settings) setEndpoint(env *environment, name, text string) {
	endpoint, err := url.Parse(text)
	switch {
	case err != nil || endpoint.Hostname() == "" || endpoint.Scheme != "http" && endpoint.Scheme != "https":
		env.fail(name, "a URL such as http://collector:4318")
	case s.tls.Given() && endpoint.Scheme != "https":
		env.fail(name, "an https:// URL, because tls is set")
	case s.protocol == protocolGRPC && (endpoint.User != nil || endpoint.RawQuery != "" || len(endpoint.Path) > 1):
		env.fail(name, "a URL with only a host and a port for grpc, such as http://collector:4317")
	case name == tracesPrefix+"ENDPOINT" || strings.HasSuffix(endpoint.Path, tracesPath):
		s.endpoint = endpoint
	default:
		s.endpoint = endpoint.JoinPath(tracesPath)
	}
}

func (s *Settings) addHeaders(env *environment, source string, headers map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(headers[name]) {
			env.fail(source, "HTTP headers, without spaces in names or line breaks in values")
		}

		s.headers[strings.ToLower(name)] = headers[name]
	}
}

// environment reads variables. err is the first mistake.
type environment struct {
	getenv func(string) string
	err    error
}

const tracesPrefix = "OTEL_EXPORTER_OTLP_TRACES_"

func (e *environment) fail(name, wanted string) {
	e.err = cmp.Or(e.err, fmt.Errorf("%s must be %s", name, wanted))
}

func (e *environment) text(name string) string { return strings.TrimSpace(e.getenv(name)) }

// exporterName returns the variable for traces if it is set, and otherwise that for all signals.
func (e *environment) exporterName(suffix string) string {
	if e.text(tracesPrefix+suffix) != "" {
		return tracesPrefix + suffix
	}

	return "OTEL_EXPORTER_OTLP_" + suffix
}

// choice returns one of the values. The first is the default.
func (e *environment) choice(name string, values ...string) string {
	value := cmp.Or(strings.ToLower(e.text(name)), values[0])
	if !slices.Contains(values, value) {
		e.fail(name, strings.Join(values, " or "))
	}

	return value
}

func (e *environment) number(name string, fallback int) int {
	number, err := strconv.ParseInt(cmp.Or(e.text(name), strconv.Itoa(fallback)), 10, 32)
	if err != nil || number < 1 {
		e.fail(name, "a positive integer")
	}

	return int(number)
}

// pairs reads a=1,b=2, with percent-encoded values.
func (e *environment) pairs(name string) map[string]string {
	pairs := map[string]string{}
	for pair := range strings.FieldsFuncSeq(e.text(name), func(r rune) bool { return r == ',' }) {
		key, encoded, ok := strings.Cut(pair, "=")
		value, err := url.PathUnescape(strings.TrimSpace(encoded))
		if key = strings.TrimSpace(key); !ok || err != nil || key == "" {
			e.fail(name, "a list such as a=1,b=2, with percent-encoded values")
		}

		pairs[key] = value
	}

	return pairs
}

func (e *environment) sampler(ratio *float64) tracing.Sampler {
	if ratio != nil {
		return tracing.Sampler{Ratio: *ratio, FollowsParent: true}
	}

	name := e.choice("OTEL_TRACES_SAMPLER", "parentbased_always_on", "parentbased_always_off", "parentbased_traceidratio", "always_on", "always_off", "traceidratio")
	name, followsParent := strings.CutPrefix(name, "parentbased_")
	sampler := tracing.Sampler{FollowsParent: followsParent}
	switch name {
	case "always_on":
		sampler.Ratio = 1
	case "traceidratio":
		if share, err := strconv.ParseFloat(cmp.Or(e.text("OTEL_TRACES_SAMPLER_ARG"), "1"), 64); err == nil && share >= 0 && share <= 1 {
			sampler.Ratio = share
		} else {
			e.fail("OTEL_TRACES_SAMPLER_ARG", "a number from 0 to 1")
		}
	}

	return sampler
}
