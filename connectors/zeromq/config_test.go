//go:build servers

package zeromq_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/zeromq"
	"github.com/mqbridge/mqb/route"
)

func TestRoutesAreAtMostOnce(t *testing.T) {
	t.Parallel()
	const (
		kafka = `kafka: {url: h, topic: t, group_id: g}`
		table = `sqlx: {url: "postgres://h/d", table: t}`
	)
	for _, endpoints := range [][2]string{
		{`zeromq: {url: "tcp://h:1"}`, table},
		{`zeromq: {url: "tcp://h:1", socket_type: sub}`, table},
		{`zeromq: {url: "tcp://h:1", socket_type: rep}`, table},
		{kafka, `zeromq: {url: "tcp://h:1"}`},
		{kafka, `zeromq: {url: "tcp://h:1", socket_type: pub}`},
		{kafka, `zeromq: {url: "tcp://h:1", socket_type: req}`},
	} {
		spec := decode(t, endpoints[0], endpoints[1])
		inferred := route.Infer(spec, builtin.Registry())
		if text := strings.Join(inferred.Lines(), "\n"); inferred.Guarantee != route.AtMostOnce || !strings.Contains(text, "zeromq has no acknowledgements") {
			t.Errorf("%s: %s", endpoints, text)
		}
	}
}

func TestAnAddressThatOthersReachIsWarnedAbout(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		`url: "tcp://127.0.0.1:5555", bind: true`: "",
		`url: "tcp://localhost:5555"`:             "",
		`url: "tcp://[::1]:5555"`:                 "",
		`url: "tcp://0.0.0.0:5555", bind: true`:   "everybody who reaches tcp://0.0.0.0:5555 can read or send messages",
		`url: "tcp://*:5555", bind: true`:         "everybody who reaches tcp://*:5555",
		`url: "tcp://db.example:5555"`:            "everybody on the way to tcp://db.example:5555",
	} {
		file, err := route.Decode("feed.yaml", []byte("input: {zeromq: {"+keys+"}}\noutput: {static: x}\n"), builtin.Registry(), route.Options{})
		if err != nil {
			t.Fatal(err)
		}

		if said := strings.Join(file.Warnings, "\n"); (said == "") != (want == "") || !strings.Contains(said, want) {
			t.Errorf("%s: %q, want %q", keys, said, want)
		}
	}
}

func TestMistakesAreFoundBeforeTheRouteRuns(t *testing.T) {
	t.Parallel()
	for output, want := range map[string]string{
		`{url: "ipc:///tmp/a"}`:                                         "url: ipc:// is not supported",
		`{url: "tcp://h"}`:                                              "url: is not an address",
		`{url: "tcp://*:1"}`:                                            "url: is not an address",
		`{url: "tcp://h:1", socket_type: pull}`:                         "socket_type: pull is for inputs (push, pub or req)",
		`{url: "tcp://h:1", topic: a}`:                                  "topic: push sockets have no topics",
		`{url: "h:1", format: raw, headers: {a: b}}`:                    "headers: format raw has no metadata",
		`{url: "h:1", socket_type: pub, topic: a, max_destinations: 5}`: "max_destinations: has no effect",
		`{url: "tcp://h:1", backend: omq}`:                              "",
		`{url: "h:1", socket_type: pub, topic: a}`:                      "",
		`{url: "tcp://localhost:5556", bind: false}`:                    "",
	} {
		_, err := route.DecodeRoute("feed", "input: {static: x}\noutput: {zeromq: "+output+"}\n", builtin.Registry())
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", output, err, want)
		}
	}
}

func TestAnInputRefusesATemplate(t *testing.T) {
	t.Parallel()
	_, err := route.DecodeRoute("feed", `input: {zeromq: {url: "h:1", socket_type: sub, topic: "${payload:a}"}}`, builtin.Registry())
	if err == nil || !strings.Contains(err.Error(), "is a template") {
		t.Error(err)
	}
}

func TestSettingsWithoutEffectAreNamed(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		"socket_type: req, request_timeout_ms: 5": "",
		"request_timeout_ms: 5":                   "request_timeout_ms",
		"internal_buffer_size: 5":                 "internal_buffer_size",
		"source_metadata: true":                   "source_metadata",
	} {
		remarks := decode(t, "static: x", `zeromq: {url: "localhost:1", `+keys+"}").Output.Config.(*zeromq.Config).Remarks(route.Output)
		if got, _, _ := strings.Cut(strings.Join(remarks, ""), " has no effect"); got != want || len(remarks) > 1 {
			t.Errorf("%s: %q", keys, remarks)
		}
	}
}

func TestACopyReadsAndWritesSockets(t *testing.T) {
	t.Parallel()
	spec, err := route.Copy{Source: "zeromq://127.0.0.1:5555/orders?socket_type=sub", Destination: "zeromq://*:5556?bind=true"}.Spec(builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	in, out := spec.Input.Config.(*zeromq.Config), spec.Output.Config.(*zeromq.Config)
	if in.URL != "127.0.0.1:5555" || in.Topic != "orders" || in.SocketType != "sub" || out.URL != "*:5556" || !out.Bind {
		t.Errorf("%+v, %+v", in, out)
	}
}
