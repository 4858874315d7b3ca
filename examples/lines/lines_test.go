package lines_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/mqbridge/mqb"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/examples/lines"
	"github.com/mqbridge/mqb/route"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestSource(t *testing.T) {
	payload := func(i int) []byte { return fmt.Appendf(nil, "%-1000d", i) }
	sourcetest.Run(t, sourcetest.Harness{Records: 100, New: func(t *testing.T) *sourcetest.Subject {
		server := startServer(t)
		config := &lines.Config{Address: server.address, Login: token}

		return &sourcetest.Subject{
			Open: func(t *testing.T) connectors.Source {
				sourcetest.Declare(t, lines.Type().DeclaredInput(config))
				source, err := lines.Type().NewSource(config, connectors.Site{})
				must(t, err)
				return source
			},
			Append: func(_ *testing.T, from, n int) {
				for i := range n {
					server.add(payload(from + i))
				}
			},
			Payload:   payload,
			Ends:      true,
			Resumes:   true,
			LoseTail:  server.truncate,
			Spec:      &route.Spec{MaxRecordBytes: 1000},
			AppendBad: func(*testing.T) { server.add(make([]byte, 1001)) },
		}
	}})
}

func TestSink(t *testing.T) {
	sinktest.Run(t, sinktest.Harness{New: func(t *testing.T) *sinktest.Subject {
		server := startServer(t)
		config := &lines.Config{Address: server.address, Login: token}

		return &sinktest.Subject{
			Open: func(t *testing.T) connectors.Sink {
				sinktest.Declare(t, lines.Type().DeclaredOutput(config, connectors.LegOut))
				sink, err := lines.Type().NewSink(config, connectors.Site{})
				must(t, err)
				return sink
			},
			Rows:    server.rows,
			Refused: func(int) []byte { return []byte("two\nlines") },
		}
	}})
}

func TestARouteCopiesALog(t *testing.T) {
	from, to := startServer(t), startServer(t)
	from.add([]byte("a"))
	from.add([]byte("b"))

	node, err := mqb.Start(t.Context(), mqb.Config{DataDir: t.TempDir(), Plugins: []mqb.Plugin{mqb.Advanced(lines.Type())}})
	must(t, err)
	t.Cleanup(func() { must(t, node.Stop(context.Background())) })

	_, err = node.Apply(t.Context(), fmt.Sprintf(`
routes:
  copy:
    exit_on_empty: true
    input: {lines: {address: %q, login: %s}}
    output: {lines: {address: %q, login: %s}}
`, from.address, token, to.address, token))
	must(t, err)
	must(t, node.Wait(t.Context(), "copy"))

	if got := fmt.Sprintf("%s", to.rows(t)); got != "[a b]" {
		t.Errorf("the copy has %s", got)
	}
}
