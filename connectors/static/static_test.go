package static

import (
	"log/slog"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func newSource(t testing.TB, c *Config) connectors.Source {
	t.Helper()
	sourcetest.Declare(t, Type().DeclaredInput(c))
	src, err := Type().NewSource(c, connectors.Site{Spec: &route.Spec{}})
	if err != nil {
		t.Fatal(err)
	}

	return src
}

func TestSource(t *testing.T) {
	body := `{"hello":"world"}`
	for _, c := range []struct {
		name    string
		drain   bool
		records int
	}{{"endless", false, 200}, {"drained: one batch of the suite's size", true, 64}} {
		t.Run(c.name, func(t *testing.T) {
			sourcetest.Run(t, sourcetest.Harness{New: func(*testing.T) *sourcetest.Subject {
				return &sourcetest.Subject{
					Open:      func(t *testing.T) connectors.Source { return newSource(t, &Config{Body: body}) },
					Payload:   func(int) []byte { return []byte(body) },
					Preloaded: c.records,
					Spec:      &route.Spec{ExitOnEmpty: c.drain},
					Ends:      c.drain,
					Resumes:   true,
					Dense:     true,
				}
			}})
		})
	}
}

func open(t testing.TB, c *Config, batch int) connectors.Reader {
	t.Helper()
	r, err := newSource(t, c).Open(t.Context(), connectors.Claim{
		Spec: &route.Spec{BatchSize: batch}, Budget: message.NewBudget(1 << 20), Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}

	return r
}

func TestMetadataAndFraming(t *testing.T) {
	for _, c := range []struct {
		config Config
		lines  string
	}{
		{Config{Body: "x"}, "x\nx\n"},
		{Config{Body: "two\nlines"}, ""},
		{Config{Body: "x", Metadata: map[string]string{"b": "2", "a": "1"}}, ""},
	} {
		r := open(t, &c.config, 2)
		batch, err := r.Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		if got := string(batch.Lines(0, batch.Len())); got != c.lines {
			t.Errorf("%+v: lines %q, want %q", c.config, got, c.lines)
		}

		for k, v := range c.config.Metadata {
			if got, _ := batch.Meta(1, k); string(got) != v {
				t.Errorf("metadata %s is %q, want %q", k, got, v)
			}
		}

		if string(batch.Payload(1)) != c.config.Body {
			t.Errorf("payload %q", batch.Payload(1))
		}

		batch.Release()
		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestABodyThatCannotBeMadeIsRefusedAndNotSentLiterally(t *testing.T) {
	for _, body := range []string{"${gen:uid}", "${gen:random(5)}", "${gen:random(5,1)}", "${env:NOT_SET_ANYWHERE}"} {
		if errs := (&Config{Body: body}).Validate(route.Input); len(errs) != 1 {
			t.Errorf("%s: got %v", body, errs)
		}
	}
}

// A run that resumes continues counting where the previous one stopped.
func TestCountersDependOnTheRecordAlone(t *testing.T) {
	c := &Config{Body: `{"a":${gen:counter},"b":${gen:counter}}`}
	r, err := newSource(t, c).Open(t.Context(), connectors.Claim{
		Spec: &route.Spec{BatchSize: 2}, Budget: message.NewBudget(1 << 20), Log: slog.New(slog.DiscardHandler),
		Record: checkpoint.Record{Position: newPosition(7)},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()

	batch, err := r.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer batch.Release()

	if got := string(batch.Lines(0, 2)); got != "{\"a\":14,\"b\":15}\n{\"a\":16,\"b\":17}\n" {
		t.Errorf("got %s", got)
	}
}

func BenchmarkRead(b *testing.B) {
	r := open(b, &Config{Body: `{"id":12345,"name":"somebody","amount":17.5,"at":"2026-01-01T00:00:00Z"}`}, 1024)
	defer r.Close()
	b.ReportAllocs()
	for b.Loop() {
		m, err := r.Read(b.Context())
		if err != nil {
			b.Fatal(err)
		}

		m.Release()
	}
}

func TestADrainOfLargeRecordsHasBatchSizeOfThem(t *testing.T) {
	reader, err := newSource(t, &Config{Body: strings.Repeat("x", batchBytes/2)}).Open(t.Context(), connectors.Claim{
		Spec: &route.Spec{BatchSize: 5, ExitOnEmpty: true}, Budget: message.NewBudget(1 << 20),
	})
	if err != nil {
		t.Fatal(err)
	}

	defer reader.Close()
	records := 0
	for batch, err := reader.Read(t.Context()); err == nil; batch, err = reader.Read(t.Context()) {
		records += batch.Len()
		batch.Release()
	}

	if records != 5 {
		t.Errorf("got %d records, want 5", records)
	}
}

func TestAScheduledRunHasOneRecord(t *testing.T) {
	reader, err := newSource(t, &Config{Body: "{}"}).Open(t.Context(), connectors.Claim{
		Spec: &route.Spec{BatchSize: 5, ExitOnEmpty: true, Schedule: &route.Schedule{}}, Budget: message.NewBudget(1 << 20),
	})
	if err != nil {
		t.Fatal(err)
	}

	defer reader.Close()

	records := 0
	for batch, err := reader.Read(t.Context()); err == nil; batch, err = reader.Read(t.Context()) {
		records += batch.Len()
		batch.Release()
	}

	if records != 1 {
		t.Errorf("got %d records, want 1", records)
	}
}
