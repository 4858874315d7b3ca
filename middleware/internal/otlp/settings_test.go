package otlp

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/tracing"
)

// variables reads NAME=value pairs, in which ~ stands for OTEL_EXPORTER_OTLP_.
func variables(pairs string) func(string) string {
	values := map[string]string{}
	for pair := range strings.FieldsSeq(strings.ReplaceAll(pairs, "~", "OTEL_EXPORTER_OTLP_")) {
		name, value, _ := strings.Cut(pair, "=")
		values[name] = value
	}

	return func(name string) string { return values[name] }
}

func TestKeysAndVariablesCombine(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		keys      Keys
		env, want string
	}{
		{Keys{}, "", "http://h/base/v1/traces map[] cert= map[service.name:mqb] {1 true}"},
		{Keys{}, "~TRACES_ENDPOINT=http://t/x ~HEADERS=a=1 ~TRACES_HEADERS=B=x%20y+z==,c=2", "http://t/x map[b:x y+z== c:2]"},
		{Keys{}, "~PROTOCOL=grpc ~ENDPOINT=h:4317 ~INSECURE=true", "http://h:4317"},
		{Keys{}, "~PROTOCOL=grpc ~ENDPOINT=h:4317 ~CLIENT_CERTIFICATE=c.pem", "https://h:4317/v1/traces map[] cert=c.pem"},
		{Keys{Endpoint: "https://own/v1/traces"}, "~HEADERS=a=sesame ~CLIENT_CERTIFICATE=c.pem", "https://own/v1/traces map[] cert= "},
		{Keys{}, "OTEL_SERVICE_NAME=a OTEL_RESOURCE_ATTRIBUTES=service.name=b,zone=c", "map[service.name:a zone:c]"},
		{Keys{}, "OTEL_TRACES_SAMPLER=traceidratio OTEL_TRACES_SAMPLER_ARG=0.25", "{0.25 false}"},
		{Keys{SampleRatio: new(float64)}, "OTEL_TRACES_SAMPLER=always_on", "{0 true}"},
		{Keys{Endpoint: "http://own"}, "OTEL_SDK_DISABLED=TRUE", "has no effect"},
		{Keys{}, "OTEL_TRACES_EXPORTER=zipkin", "OTEL_TRACES_EXPORTER must be otlp"},
		{Keys{}, "OTEL_TRACES_SAMPLER=traceidratio OTEL_TRACES_SAMPLER_ARG=NaN", "a number from 0 to 1"},
		{Keys{}, "~HEADERS=sesame", "HEADERS must be a list"},
		{Keys{}, "~HEADERS=a=sesame%0A", "line breaks"},
		{Keys{}, "~TIMEOUT=10s", "TIMEOUT must be a positive integer"},
		{Keys{TLS: connectors.TLS{Required: true}}, "", "must be an https:// URL"},
	} {
		s, err := Resolve(c.keys, variables("~ENDPOINT=http://h/base/ "+c.env))
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintln(s.endpoint, s.headers, "cert="+s.tls.CertFile, s.resource, s.Tracer.Sampler)
		}

		if !strings.Contains(got, c.want) || strings.Contains(got, "sesame") {
			t.Errorf("%s: got %s, want %s", c.env, got, c.want)
		}
	}
}

func TestOnlyPassingTroubleOfTheCollectorIsRetried(t *testing.T) {
	t.Parallel()
	const oneRejectedSpan = "\x0a\x02\x08\x01"
	for code, isFinal := range map[int]bool{200: true, 400: true, 401: true, 429: false, 503: false} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(code)
			fmt.Fprint(w, oneRejectedSpan)
		}))
		t.Cleanup(server.Close)

		settings, _ := Resolve(Keys{Endpoint: server.URL}, variables(""))
		e := exporter{transport: httpTransport{settings, server.Client()}, timeout: settings.timeout}
		err := e.Export(t.Context(), []*tracing.Span{{Origin: &tracing.Origin{Partition: "\xff.csv"}, Endpoint: &tracing.Endpoint{}, State: "\xff"}})
		if err == nil || errors.Is(err, tracing.ErrRejected) != isFinal {
			t.Errorf("status %d: %v", code, err)
		}
	}
}
