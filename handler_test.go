package mqb_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb"
	mqbhttp "github.com/mqbridge/mqb/connectors/http"
	"github.com/mqbridge/mqb/internal/testkit"
)

func handler(handle func(ctx context.Context, m mqb.Message) error) mqb.Plugin {
	return mqb.Handler("h", func(ctx context.Context, _ *struct{}, m mqb.Message) error { return handle(ctx, m) })
}

func TestAHandlerRunsBetweenTheMiddlewaresOfInputAndOutput(t *testing.T) {
	t.Parallel()
	var out collector
	node := startNode(t, t.TempDir(), out.plugin(), handler(func(_ context.Context, m mqb.Message) error {
		m.SetPayload([]byte(strings.Replace(string(m.Payload()), "n", "m", 1)))
		m.SetKey(m.Metadata("mqb.id"))
		m.SetMetadata("mqb.id", m.Payload())
		m.SetMetadata("mqb.src.hidden", []byte("x"))
		return nil
	}))

	must(t, finish(t, node, `handler: h, input: {words: {list: ['{"n":1}', '{"n":2}']}, middlewares: [{id: "${payload:n}"}]},
		output: {collect: {}, middlewares: [{filter: "m > 1"}]}`))
	expect(t, "output", out.text("out"), `{"m":2}#2,mqb.id={"m":2}`)
}

// sortOut drops, refuses or fails messages by their first letter, after it has changed them.
func sortOut(seen *[]string) mqb.Plugin {
	return handler(func(_ context.Context, m mqb.Message) error {
		word := string(m.Payload())
		*seen = append(*seen, word)
		m.SetPayload([]byte(strings.ToUpper(word)))

		switch attempts := strings.Count(strings.Join(*seen, " "), word); {
		case word[0] == 'd':
			m.Drop()
		case word[0] == 'b':
			return mqb.BadRecord(errors.New("no good"))
		case word[0] == 's':
			return mqb.Stop(errors.New("wrong password"))
		case word[0] == 'r' && attempts < 5:
			return errors.New("busy")
		}

		return nil
	})
}

func TestErrorsOfAHandler(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ words, output, seen, out, dead, problem string }{
		"a dead letter is the original": {"a1, d1, b1, d2, a2, b2", withDLQ, "a1 d1 b1 d2 a2 b2", "A1 A2", "b1 b2", ""},
		"a bad record stops the route":  {"d1, a1, b1, a2", "output: collect", "d1 a1 b1", "A1", "", "record 3, position 3: handler h: no good"},
		"stop keeps what came before":   {"d1, b1, a1, s1, a2", withDLQ, "d1 b1 a1 s1", "A1", "b1", "handler h: wrong password"},
		"a retry repeats one message":   {"d1, b1, a1, r1, a2", withDLQ, "d1 b1 a1 r1 r1 r1 r1 r1 a2", "A1 R1 A2", "b1", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var out collector
			var seen []string
			node := startNode(t, t.TempDir(), out.plugin(), sortOut(&seen))

			err := finish(t, node, "input: {words: {list: ["+test.words+"]}}, handler: h, "+test.output)
			if expectError(t, err, test.problem); test.problem == "" {
				must(t, err)
			}

			must(t, node.Stop(t.Context()))
			expect(t, "calls", strings.Join(seen, " "), test.seen)
			expect(t, "output", out.text("out"), test.out)
			expect(t, "dlq", out.text("dead"), test.dead)
		})
	}
}

func TestLettersAfterAFailedMessageAreWrittenOnce(t *testing.T) {
	t.Parallel()
	torn := func(text string) mqb.Record {
		return mqb.Record{Payload: []byte(text), Position: []byte(text), Err: errors.New("torn")}
	}
	rest := []mqb.Record{torn("y"), record("r1"), torn("z"), record("a2")}

	var out collector
	node := startNode(t, t.TempDir(), out.plugin(), sortOut(new([]string)), pagedInput(map[string]pages{
		"":   {page(nil, append([]mqb.Record{torn("x"), record("a1")}, rest...)...)},
		"a1": {page(nil, rest...)},
	}))

	must(t, finish(t, node, "input: pages, handler: h, "+withDLQ))
	expect(t, "output", out.text("out"), "A1 R1 A2")
	expect(t, "dlq", out.text("dead"), "x y z")
}

func TestWorkersStopWithTheRecordThatStopsTheRoute(t *testing.T) {
	t.Parallel()
	stopped := make(chan struct{})
	noteStop := sync.OnceFunc(func() { close(stopped) })
	out := collector{fail: func(string) error {
		<-stopped // a slow output keeps the run alive
		return nil
	}}

	var working sync.WaitGroup
	working.Add(1)
	node := startNode(t, t.TempDir(), out.plugin(), handler(func(ctx context.Context, m mqb.Message) error {
		switch string(m.Payload()) {
		case "stop":
			working.Wait()
			return mqb.Stop(errors.New("wrong password"))
		case "later":
			working.Done()
			<-ctx.Done()
			noteStop()
		}

		return nil
	}))

	expectError(t, finish(t, node, "input: {words: {list: [a, stop, later]}}, handler: h, output: collect, concurrency: 3, batch_size: 1"), "wrong password")
	expect(t, "output", out.text("out"), "a")
}

func TestAHandlerAnswersCallers(t *testing.T) {
	t.Parallel()
	var out collector
	node := startNode(t, t.TempDir(), out.plugin(), mqb.Advanced(mqbhttp.Type()), handler(func(ctx context.Context, m mqb.Message) error {
		switch word := string(m.Payload()); word {
		case "doubt":
			_, err := mqb.Once(ctx, word, func(context.Context, string) ([]byte, error) { return nil, errors.New("timeout") })
			return err
		case "cached":
			m.Drop()
		}

		m.Reply(append([]byte("got "), m.Payload()...))
		return nil
	}))

	address := fmt.Sprint("127.0.0.1:", testkit.FreePort(t))
	_, err := node.Apply(t.Context(), fmt.Sprintf(`r: {input: {http: {url: %q}}, handler: h, output: collect}`, address))
	must(t, err)

	for _, call := range [][2]string{{"new", "200 got new"}, {"doubt", "422"}, {"cached", "200 got cached"}} {
		testkit.Eventually(t, time.Minute, func() error {
			response, err := http.Post("http://"+address, "text/plain", strings.NewReader(call[0]))
			if err != nil {
				return err
			}
			defer response.Body.Close()

			if body, _ := io.ReadAll(response.Body); !strings.HasPrefix(fmt.Sprintf("%d %s", response.StatusCode, body), call[1]) {
				return fmt.Errorf("%s: %s %s", call[0], response.Status, body)
			}

			return nil
		})
	}

	if got := out.text("out"); !strings.HasPrefix(got, "new") || strings.Contains(got, "cached") {
		t.Errorf("output: %s", got)
	}
}

func TestAPluginConnectsWithinTheLimitsAndKeepsItsSecret(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	defer server.Close()

	type config struct {
		Token mqb.Secret `yaml:"token"`
		TLS   mqb.TLS    `yaml:"tls"`
	}

	call := mqb.Handler("h", func(ctx context.Context, c *config, m mqb.Message) error {
		if string(m.Payload()) == "dial" {
			conn, err := mqb.Dial(ctx, server.Listener.Addr().String(), c.TLS)
			if err == nil {
				_ = conn.Close()
			}

			return err
		}

		client, err := mqb.HTTPClient(ctx, c.TLS)
		if err != nil {
			return err
		}

		response, err := client.Get(server.URL + "/" + c.Token.Reveal())
		if err == nil {
			_ = response.Body.Close()
		}

		return err
	})

	for _, word := range []string{"dial", "get"} {
		route := "input: {words: {list: [" + word + "]}}, handler: {h: {token: hunter2-hunter2}}"
		node, err := mqb.Start(t.Context(), mqb.Config{DataDir: t.TempDir(), Plugins: []mqb.Plugin{words, call}, Log: quiet, Limits: &mqb.Limits{Egress: []string{"127.0.0.1:1"}}})
		must(t, err)

		if err := finish(t, node, route); err == nil || strings.Contains(err.Error(), "hunter2") || requests.Load() > 0 {
			t.Errorf("%s with limits: %v after %d requests", word, err, requests.Load())
		}

		must(t, node.Stop(t.Context()))
		must(t, finish(t, startNode(t, t.TempDir(), call), route))
	}

	if requests.Load() != 1 {
		t.Errorf("%d requests without limits", requests.Load())
	}
}
