package builtin_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

// A destination with several outputs is the same as its file form.
func TestACopyHasSeveralOutputsInOneURI(t *testing.T) {
	t.Parallel()
	for uri, want := range map[string]string{
		"fanout:?mirror=audit.jsonl&to=kafka://h:1/orders%3Fpartition_key=id%7Cretry%3Fmax_attempts=2&to=null:": `
  fanout:
    -
      kafka:
        url: "h:1"
        topic: orders
        partition_key: id
      middlewares:
        -
          retry:
            max_attempts: 2
    -
      "null": {}
    -
      file:
        path: audit.jsonl
        format: raw
      middlewares:
        -
          dlq:
            endpoint: null
`,
		"request:?to=static:ok": `
  request:
    to:
      static:
        body: ok
    forward_to: null
`,
		"switch:?when=amount > 100&to=large.csv&when=kind%20==%20'a%26b'&to=null:&default=response:": `
  switch:
    when:
      -
        if: "amount > 100"
        to:
          file:
            path: large.csv
            format: csv
      -
        if: "kind == 'a&b'"
        to:
          "null": {}
    default:
      response: {}
`,
		"switch:?metadata_key=kind&case.order=a.jsonl&case.re%20fund=b.jsonl|limiter?messages_per_second=5": `
  switch:
    metadata_key: kind
    cases:
      order:
        file:
          path: a.jsonl
          format: raw
      "re fund":
        file:
          path: b.jsonl
          format: raw
  middlewares:
    -
      limiter:
        messages_per_second: 5
`,
	} {
		spec, err := route.Copy{Name: "c", Source: "in.jsonl", Destination: uri}.Spec(builtin.Registry())
		if err != nil {
			t.Errorf("%s: %v", uri, err)
			continue
		}

		_, got, _ := strings.Cut(spec.Normalized(), "output:")
		if got != want {
			t.Errorf("%s:\n%s", uri, got)
		}
	}
}

func TestAWrongURIOfSeveralOutputsShowsItsForm(t *testing.T) {
	t.Parallel()
	for uri, want := range map[string]string{
		"fanout:":                                       "needs at least one output",
		"fanout:?too=a":                                 `unknown key "too" (fanout:?to=URI&to=URI&mirror=URI)`,
		"fanout:?to=bogus://h":                          `unknown scheme "bogus"`,
		"request:?forward_to=a":                         "request.to: is required",
		"request:?to=static:a&to=static:b":              "to appears twice",
		"switch:?to=a":                                  "to needs a when before it",
		"switch:?when=a > 1&to=a&to=b":                  "to needs a when before it",
		"switch:?when=a > 1":                            "to: is required",
		"switch:?case.a=x":                              "metadata_key: is required with cases",
		"switch:?metadata_key=k&case.a=x&b=y":           `unknown key "b"`,
		"switch:?metadata_key=k&when=a>1&to=x&case.a=y": "cannot be used with cases",
	} {
		_, err := route.Copy{Name: "c", Source: "in.jsonl", Destination: uri}.Spec(builtin.Registry())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", uri, err, want)
		}
	}

	_, err := route.Copy{Name: "c", Source: "fanout:?to=a", Destination: "null:"}.Spec(builtin.Registry())
	if err == nil || !strings.Contains(err.Error(), "cannot be an input") {
		t.Error(err)
	}
}

func TestStrictReachesTheOutputsOfAFanout(t *testing.T) {
	t.Parallel()
	spec, err := route.Copy{Name: "c", Source: "in.jsonl", Destination: "fanout:?to=a.csv&to=b.csv", Strict: true}.Spec(builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	if text := spec.Normalized(); strings.Count(text, "on_mismatch: fail") != 2 {
		t.Error(text)
	}
}

// The steps of a composed output are a tree, with the guarantee of each leg.
func TestBranchesAreShownAsATree(t *testing.T) {
	t.Parallel()
	file, err := route.Decode("r.yaml", []byte(`
input: {file: {path: in}, middlewares: [filter: a > 1]}
output:
  middlewares: [retry: {}]
  fanout:
    - file: {path: out}
      middlewares: [dlq: {endpoint: {file: {path: dead}}}, transform: {mapping: {a: a}}]
    - request:
        to: {static: ok, middlewares: [timeout: {timeout_ms: 9}, transform: {mapping: {b: a}}]}
        forward_to:
          switch:
            when: [{if: b == 1, to: {kafka: {url: h, topic: t}}}]
            default: {"null": {}}
`), builtin.Registry(), route.Options{})
	if err != nil {
		t.Fatal(err)
	}

	const want = `file → filter → fanout (retry)
transform → file (dlq): exactly-once
transform → request static (timeout) → switch
  b == 1 → kafka: at-least-once
  default → null: exactly-once`
	in := route.Infer(file.Routes[0], builtin.Registry())
	if got := strings.Join(append([]string{strings.Join(in.Steps, " → ")}, in.Branches...), "\n"); got != want {
		t.Errorf("got\n%s", got)
	}
}

func TestComposedOutputsThatCannotRunAreRefused(t *testing.T) {
	t.Parallel()
	for output, want := range map[string]string{
		`fanout: []`:                "needs at least one output",
		`switch: {metadata_key: k}`: "needs cases, when or default",
		`switch: {metadata_key: k, cases: {a: {file: {path: x}}, b: {file: {path: ./x}}}}`: "a and b write to the same path",
		`static: x, middlewares: [dlq: {endpoint: {static: y, middlewares: [pack: {}]}}]`:  "cannot process dead letters",
		`request: {to: {fanout: [static: x]}, forward_to: {}}`:                             "fanout cannot answer",
	} {
		_, err := route.DecodeRoute("r", "input: {static: x}\noutput: {"+output+"}", builtin.Registry())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", output, err, want)
		}
	}
}

func TestTheWayToAnOutputLimitsItsGuarantee(t *testing.T) {
	t.Parallel()
	const file, random = "file: {path: in}", `switch: {when: [{if: "rand(9) > 4", to: {file: {path: a}}}]}`
	for _, c := range [][3]string{
		{file, `fanout: [file: {path: a}], middlewares: [pack: {}]`, "at-least-once"},
		{file, `fanout: [{file: {path: a}, middlewares: [pack: {}]}]`, "exactly-once"},
		{file, `fanout: [request: {to: {static: x}, forward_to: {file: {path: a}}}]`, "at-least-once"},
		{file, random, "exactly-once"},
		{file + ", middlewares: [unpack: {}]", random, "at-least-once"},
		{file, random + ", middlewares: [pack: {}]", "at-least-once"},
		{`clickhouse: {url: "http://h", table: t, cursor_column: id}`, random, "at-least-once"},
	} {
		spec, err := route.DecodeRoute("r", "input: {"+c[0]+"}\noutput: {"+c[1]+"}", builtin.Registry())
		if err != nil {
			t.Fatal(err)
		}

		if got := route.Infer(spec, builtin.Registry()).Branches[0]; !strings.HasSuffix(got, c[2]) {
			t.Errorf("%q: %s", c, got)
		}
	}
}

func TestASwitchStoresItsChoicesAfterATransformThatMayVary(t *testing.T) {
	t.Parallel()
	for transform, isStored := range map[string]bool{
		`expression: "{a: b}"`:             false,
		`expression: "{now: 'rand(1)'}"`:   false,
		`mapping: {a: "$${env:PATH}"}`:     false,
		`mapping: {a: now}`:                false,
		`expression: "{a: d()}"`:           true,
		`expression: "{a: date('now')}"`:   true,
		`mapping: {a: {b: "${env:PATH}"}}`: true,
		`schema_file: defaults.json`:       true,
	} {
		// The choices for so many records don't fit into a checkpoint record.
		_, err := route.DecodeRoute("r", "batch_size: 500000\ninput: {file: {path: in}, middlewares: [transform: {"+transform+"}]}\n"+
			"output: {switch: {when: [{if: a > 1, to: {file: {path: a}}}]}}", builtin.Registry())
		if (err != nil) != isStored || isStored && !strings.Contains(err.Error(), "stores its choices") {
			t.Errorf("%s: %v", transform, err)
		}
	}
}

func TestOnlyACallOfTheClockLowersTheGuaranteeOfASwitch(t *testing.T) {
	t.Parallel()
	for condition, want := range map[string]route.Guarantee{
		`kind == "buy"`:     route.ExactlyOnce,
		`kind == "buy now"`: route.ExactlyOnce,
		`due < date("now")`: route.AtLeastOnce,
	} {
		spec, err := route.DecodeRoute("r", `input: {redis_streams: {url: "redis://h", stream: a}}
output: {switch: {when: [{if: '`+condition+`', to: {sqlx: {url: "postgres://h/d", table: a, columns: auto}}}]}}`, builtin.Registry())
		if err != nil {
			t.Fatal(err)
		}

		if got := route.Infer(spec, builtin.Registry()).Guarantee; got != want {
			t.Errorf("%s: %s, want %s", condition, got, want)
		}
	}
}

func TestARequestNeedsAnOutputThatAnswers(t *testing.T) {
	t.Parallel()
	for to, answers := range map[string]bool{
		`file: {path: a}`:                         false,
		`kafka: {url: h, topic: t}`:               false,
		`reader: {static: x}`:                     false,
		`memory: t`:                               false,
		`memory: {topic: t, request_reply: true}`: true,
		`nats: {url: "nats://h", subject: s, no_jetstream: true}`:                      false,
		`nats: {url: "nats://h", subject: s, no_jetstream: true, request_reply: true}`: true,
		`zeromq: {url: "tcp://h:1"}`:                                                   false,
		`zeromq: {url: "tcp://h:1", socket_type: req}`:                                 true,
		`sqlx: {url: "postgres://h/d", table: t}`:                                      false,
		`sqlx: {url: "postgres://h/d", table: t, lookup_query: "SELECT ${payload:a}"}`: true,
		`clickhouse: {url: "http://h", table: t}`:                                      false,
		`clickhouse: {url: "http://h", table: t, lookup_query: "SELECT ${payload:a}"}`: true,
		`mongodb: {url: "mongodb://h", database: d, collection: c}`:                    false,
		`mongodb: {url: "mongodb://h", database: d, collection: c, find: "{}"}`:        true,
		`grpc: {url: "http://h:1"}`:                                                    true,
		`openai_chat: {model: m, prompt: p}`:                                           true,
		`openai_embeddings: {model: m, input: p}`:                                      true,
		`response: {}`: true,
	} {
		_, err := route.DecodeRoute("r", "input: {static: x}\noutput: {fanout: [request: {to: {"+to+"}, forward_to: {}}]}", builtin.Registry())
		if (err == nil) != answers || !answers && !strings.Contains(err.Error(), "cannot answer") {
			t.Errorf("%s: %v", to, err)
		}
	}
}

func TestAQueryWhoseAnswersNobodyGetsIsWarnedAbout(t *testing.T) {
	t.Parallel()
	for _, query := range []string{
		`clickhouse: {url: "http://h", table: t, lookup_query: "SELECT ${payload:a}"}`,
		`mongodb: {url: "mongodb://h", database: d, collection: c, find: "{}"}`,
		`openai_chat: {model: m, prompt: p}`,
		`openai_embeddings: {model: m, input: p}`,
	} {
		for form, want := range map[string]bool{
			`{input: {file: {path: a}}, output: {QUERY}}`:                                                 true,
			`{input: {file: {path: a}}, output: {fanout: [file: {path: b}, QUERY]}}`:                      true,
			`{input: {file: {path: a}}, output: {request: {to: {QUERY}, forward_to: {file: {path: b}}}}}`: false,
			`{input: {http: {url: "127.0.0.1:8080"}}, output: {QUERY}}`:                                   false,
		} {
			text := strings.Replace(form, "QUERY", query, 1)
			file, err := route.Decode("r.yaml", []byte(text), builtin.Registry(), route.Options{})
			if err != nil {
				t.Fatal(err)
			}

			if strings.Contains(strings.Join(file.Warnings, "\n"), "only answers queries") != want {
				t.Errorf("%s: warnings %q", text, file.Warnings)
			}
		}
	}
}
