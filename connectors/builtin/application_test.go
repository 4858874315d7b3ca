package builtin_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

func TestConsumersAndPublishersAreRoutesInAnotherForm(t *testing.T) {
	t.Parallel()
	file, err := route.Decode("f.yaml", []byte(`
log_level: info
publishers:
  - name: archive
    id: 1
    comment: for the auditors
    endpoint:
      middlewares: [{retry: {max_attempts: 2}}]
      file: {path: /out}
consumers:
  - name: forward
    id: 2
    comment: all orders
    endpoint: {memory: {topic: orders}}
    message_capture: {enabled: true}
    output: {mode: publisher, publisher: archive}
    batch_size: 7
  - name: answer
    enabled: false
    endpoint: {memory: {topic: questions}}
    output: {mode: response, response: {headers: {kind: yes-no}, payload: "no"}}
  - name: old
    endpoint: {memory: {topic: questions}}
    response: {payload: "yes"}
  - name: read
    endpoint: {memory: {topic: rest}}
    output: {mode: none}
`), builtin.Registry(), route.Options{Overrides: []route.Override{{Name: "MQB__READ__BATCH_SIZE", Value: "9"}}})
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, r := range file.Routes {
		got = append(got, r.Name+"\n"+r.Normalized())
	}

	want := `forward
input:
  memory:
    topic: orders
output:
  file:
    path: /out
  middlewares:
    -
      retry:
        max_attempts: 2
description: "all orders"
batch_size: 7

answer
input:
  memory:
    topic: questions
output:
  static:
    body: "no"
    raw: true
    metadata:
      kind: yes-no
enabled: false

old
input:
  memory:
    topic: questions
output:
  static:
    body: "yes"
    raw: true

read
input:
  memory:
    topic: rest
output: null
batch_size: 9
`
	if strings.Join(got, "\n") != want {
		t.Errorf("got\n%s", strings.Join(got, "\n"))
	}
}

// Middlewares of a reference are outside of those of the endpoint: an output applies the
// first one last, and an input applies the first one first.
func TestAReferenceAddsItsMiddlewares(t *testing.T) {
	t.Parallel()
	file, err := route.Decode("f.yaml", []byte(`
publishers:
  inner: {memory: {topic: x}, middlewares: [{limiter: {messages_per_second: 1}}]}
  queue: {ref: inner, middlewares: [{limiter: {messages_per_second: 2}}]}
routes:
  r:
    input: {ref: queue, middlewares: [{limiter: {messages_per_second: 3}}]}
    output: {fanout: [{ref: queue, name: a, middlewares: [{limiter: {messages_per_second: 3}}]}, {ref: inner}]}
`), builtin.Registry(), route.Options{})
	if err != nil {
		t.Fatal(err)
	}

	text := file.Routes[0].Normalized()
	input, output, _ := strings.Cut(text, "output:")
	for side, want := range map[string]string{input: "3 2 1", output: "1 2 3 1"} {
		var rates []string
		for line := range strings.Lines(side) {
			if _, rate, ok := strings.Cut(strings.TrimSpace(line), "messages_per_second: "); ok {
				rates = append(rates, rate)
			}
		}

		if got := strings.Join(rates, " "); got != want {
			t.Errorf("rates %s, want %s:\n%s", got, want, side)
		}
	}
}

//tier:all
func TestAReferenceThatLeadsNowhereIsRefused(t *testing.T) {
	t.Parallel()
	var wide strings.Builder
	for i := range 25 {
		next := string(rune('a' + i + 1))
		wide.WriteString("  " + string(rune('a'+i)) + ": {fanout: [{ref: " + `"` + next + `"` + "}, {ref: " + `"` + next + `"` + "}]}\n")
	}

	for text, want := range map[string]string{
		"publishers: {archive: {memory: {topic: t}}}\nroutes: {r: {input: {memory: {topic: i}}, output: {ref: achive}}}": `f.yaml:2:57: route r: output.ref: no publisher is named "achive" (did you mean "archive"?)`,
		"routes: {r: {input: {ref: q}}}": `no publisher is named "q" (publishers: {q: {kafka: …}})`,
		"publishers: {a: {ref: b}, b: {fanout: [{ref: a}]}}\nroutes: {r: {input: {memory: {topic: i}}, output: {ref: a}}}": `publisher "a" contains itself`,
		"publishers:\n" + wide.String() + "routes: {r: {input: {memory: {topic: i}}, output: {ref: a}}}":                   "references expanded",
		"publishers: {a: {memory: {topic: t}}}":                                                        "no routes (a publisher runs as the output of a route: {input: …, output: {ref: a}})",
		"consumers: [{endpoint: {memory: {topic: t}}}]":                                                "consumers: needs a name",
		"consumers: {r: {endpoint: {memory: {topic: t}}}}\nroutes: {r: {input: {memory: {topic: t}}}}": `there is already a route "r"`,
		"consumers: [{name: r, endpoint: {memory: {topic: t}}, output: {mode: publish}}]":              `"publish" is not one of none, publisher, response`,
		"consumers: [{name: r, endpoint: {memory: {topic: t}}, output: {mode: publisher}}]":            "must be the name of a publisher",
	} {
		if _, err := route.Decode("f.yaml", []byte(text), builtin.Registry(), route.Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.200s: %.400v, want %s", text, err, want)
		}
	}
}
