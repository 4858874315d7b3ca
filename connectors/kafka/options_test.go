package kafka

import (
	"compress/gzip"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/static"
	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/route"
)

func TestOptionsThatAreUnknownOrContradictThemselvesAreRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		side    route.Side
		options [][2]string
		want    string
	}{
		{route.Output, [][2]string{{"lingerms", "5"}}, "linger.ms"},
		{route.Output, [][2]string{{"group.id", "g"}}, "unknown option"},
		{route.Output, [][2]string{{"acks", "2"}}, "all, 1 or 0"},
		{route.Output, [][2]string{{"acks", "all"}, {"acks", "1"}}, "twice"},
		{route.Output, [][2]string{{"acks", "1"}, {"enable.idempotence", "true"}}, "acks: all"},
		{route.Output, [][2]string{{"max.in.flight", "6"}}, "at most 5"},
		{route.Output, [][2]string{{"compression.type", "brotli"}}, "zstd"},
		{route.Output, [][2]string{{"message.max.bytes", secret}}, "message.max.bytes"},
		{route.Output, [][2]string{{"message.max.bytes", "67108865"}}, "within"},
		{route.Output, [][2]string{{"delivery.timeout.ms", "999"}}, "at least 1000"},
		{route.Output, [][2]string{{"request.timeout.ms", "99"}}, "at least 100"},
		{route.Output, [][2]string{{"retries", "-1"}}, "negative"},
		{route.Input, [][2]string{{"acks", "all"}}, "unknown option"},
		{route.Input, [][2]string{{"enable.auto.commit", "true"}}, "must be false"},
		{route.Input, [][2]string{{"auto.offset.reset", "none"}}, "earliest or latest"},
		{route.Input, [][2]string{{"isolation.level", "none"}}, "read_committed"},
	} {
		cfg := &Config{URL: "a:1", Topic: "t"}
		if c.side == route.Output {
			cfg.ProducerOptions = c.options
		} else {
			cfg.ConsumerOptions = c.options
		}

		errs := cfg.Validate(c.side)
		if said := fmt.Sprint(errs); len(errs) != 1 || !strings.Contains(said, c.want) || strings.Contains(said, secret) {
			t.Errorf("%v: %v, want %q", c.options, errs, c.want)
		}
	}

	for side, cfg := range map[route.Side]*Config{
		route.Input:  {URL: "a:1", Topic: "t", PartitionKey: "k", DelayedAck: true, ProducerOptions: [][2]string{{"acks", "all"}}},
		route.Output: {URL: "a:1", Topic: "t", GroupID: "g", SourceMetadata: true, ConsumerOptions: [][2]string{{"isolation.level", "read_committed"}}},
	} {
		if errs, remarks := cfg.Validate(side), fmt.Sprint(cfg.Remarks(side)); len(errs) != 0 || !strings.Contains(remarks, "keys without effect on an "+string(side)) {
			t.Errorf("%s: keys of the other side: %v, %s", side, errs, remarks)
		}
	}
}

func TestCiphersHaveTheNamesOfOpenSSL(t *testing.T) {
	t.Parallel()
	cfg := &Config{URL: "a:1", Topic: "t", ProducerOptions: [][2]string{{"security.protocol", "ssl"}, {"ssl.cipher.suites", "ECDHE-RSA-AES256-GCM-SHA384:ECDHE-ECDSA-CHACHA20-POLY1305"}}}
	s, errs := cfg.settings(route.Output)
	if len(errs) > 0 {
		t.Fatal(errs)
	}

	client, err := s.dial.TLS.Client(nil)
	if want := []uint16{tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256}; err != nil || !slices.Equal(client.CipherSuites, want) {
		t.Errorf("%v, %v", client, err)
	}

	cfg.ProducerOptions[1][1] = "RC4-MD5"
	if _, errs := cfg.settings(route.Output); len(errs) != 1 || !strings.Contains(errs[0].Error(), "ECDHE-RSA-AES128-GCM-SHA256") {
		t.Error(errs)
	}
}

// The client must accept every configuration that passes validation.
func TestTheLeastThatAnOptionTakesMakesAProducer(t *testing.T) {
	t.Parallel()
	for _, o := range [][2]string{
		{"delivery.timeout.ms", "1000"}, {"request.timeout.ms", "100"}, {"message.max.bytes", "1000"}, {"retries", "0"}, {"max.in.flight", "1"},
		{"delivery.timeout.ms", "2147483647"}, {"request.timeout.ms", "2147483647"}, {"message.max.bytes", "67108864"}, {"socket.connection.setup.timeout.ms", "1"},
	} {
		cfg := &Config{URL: "a:1", Topic: "t", ProducerOptions: [][2]string{o}}
		s, err := newSink(cfg, &route.Spec{})
		if err != nil {
			t.Errorf("%v: %v", o, err)
			continue
		}

		c, err := dial.Client(s.settings.dial, s.producerOptions()...)
		if err != nil {
			t.Errorf("%v: %v", o, err)
			continue
		}

		c.Close()
	}
}

// The compression libraries silently replace an unknown level with their default.
func TestEveryCompressionLevelIsOneThatItsLibraryKnows(t *testing.T) {
	t.Parallel()
	for codec, apply := range map[string]func(int) error{
		"gzip": func(n int) error { _, err := gzip.NewWriterLevel(nil, n); return err },
		"lz4": func(n int) error {
			return lz4.NewWriter(nil).Apply(lz4.CompressionLevelOption(lz4.CompressionLevel(n)))
		},
		"zstd": func(n int) error {
			w, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.EncoderLevel(n)))
			if err == nil {
				_ = w.Close()
			}

			return err
		},
	} {
		for n := range 30 {
			if err := apply(compressionLevel(codec, n)); err != nil {
				t.Errorf("%s %d: %v", codec, n, err)
			}
		}
	}

	if compressionLevel("lz4", 1) == compressionLevel("lz4", 9) || compressionLevel("zstd", 1) == compressionLevel("zstd", 19) {
		t.Error("weak and strong are one level")
	}
}

// In mq-bridge, delayed_ack lets the input continue before the brokers answer, which can lose
// messages. It has no effect here, so users get a warning.
func TestAnEarlyAckIsNotTakenOverSilently(t *testing.T) {
	t.Parallel()
	types := connectors.NewRegistry([]connectors.Type{Type(), static.Type()}, nil)
	text := `
input: {static: x}
output:
  kafka: {url: "a:1", topic: t, delayed_ack: true, producer_options: [["linger.ms", "5"]]}
`
	f, err := route.Decode("orders.yaml", []byte(text), types, route.Options{})
	if err != nil {
		t.Fatal(err)
	}

	said := strings.Join(f.Warnings, "\n")
	if len(f.Warnings) != 2 || !strings.Contains(said, "orders.yaml:4:3: kafka: delayed_ack has no effect") || !strings.Contains(said, "linger.ms") {
		t.Fatalf("%s", said)
	}

	f, err = route.Decode("orders.yaml", []byte(strings.Replace(text, "true, producer_options: [[\"linger.ms\", \"5\"]]", "false", 1)), types, route.Options{})
	if err != nil || len(f.Warnings) > 0 {
		t.Fatal(f, err)
	}
}

// A displayed route never shows the password, wherever it was configured.
func TestPasswordsOfARouteAreMasked(t *testing.T) {
	t.Parallel()
	types := connectors.NewRegistry([]connectors.Type{Type(), static.Type()}, nil)
	text := `
input:
  static: x
output:
  kafka:
    url: a:1
    topic: t
    username: u
    password: ` + secret + `
    tls: {cert_file: a.p12, cert_password: ` + secret + `}
`
	options := `
input:
  static: x
output:
  kafka: {url: "a:1", topic: t, producer_options: [["security.protocol", "sasl_ssl"], ["sasl.username", "u"], ["sasl.password", "` + secret + `"], ["ssl.keystore.location", "a.p12"], ["ssl.keystore.password", "` + secret + `"]]}
`
	for _, text := range []string{text, options} {
		f, err := route.Decode("orders.yaml", []byte(text), types, route.Options{})
		if err != nil {
			t.Fatal(err)
		}

		if shown := f.Routes[0].Masked(); strings.Contains(shown, secret) || !strings.Contains(shown, "***") {
			t.Errorf("%s", shown)
		}
	}

	_, err := route.Decode("orders.yaml", []byte(strings.Replace(text, "password: "+secret, "password: ["+secret+"]", 1)), types, route.Options{})
	if err == nil || strings.Contains(err.Error(), secret) {
		t.Errorf("%v", err)
	}
}
