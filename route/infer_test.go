package route_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/route"
)

// inferTypes has a type for each kind of endpoint and stage.
type inferTypes struct{}

var (
	inferSources = map[string]route.SourceCapabilities{
		"file":   {StableIdentity: true, Resume: route.ResumeAtPosition, NumberedPosition: true, EndsItself: true, Locality: route.NodeLocal},
		"kafka":  {StableIdentity: true, Resume: route.ResumeAtPosition, NumberedPosition: true, Locality: route.Shared},
		"static": {StableIdentity: true, Resume: route.ResumeAtPosition, NumberedPosition: true, EndsItself: true, Locality: route.Shared},
		"cdc":    {StableIdentity: true, Resume: route.ResumeAtPosition, Locality: route.Shared},
		"query":  {Resume: route.ResumeAtPosition, NumberedPosition: true, Locality: route.Shared},
		"memory": {NumberedPosition: true, Resume: route.ResumeByRedelivery, Locality: route.EveryNode, Why: "memory has no position"},
		"amqp":   {StableIdentity: true, Resume: route.ResumeByRedelivery, Locality: route.Shared, Why: "a queue has no position"},
		"core":   {Locality: route.Shared, Why: "nothing is acknowledged"},
		"early":  {SettlesEarly: "delayed_ack: true", Locality: route.Shared, Why: "delayed_ack acknowledges on receipt"},
	}
	inferSinks = map[string]route.SinkCapabilities{
		"parts":  {Repeat: route.RepeatByName, Durable: true, Locality: route.NodeLocal, Why: "created if absent"},
		"sqlx":   {Repeat: route.RepeatByTransaction, Durable: true, Locality: route.Shared, Why: "one transaction"},
		"async":  {Repeat: route.RepeatByTransaction, Locality: route.Shared, Why: "synchronous_commit is off"},
		"keyed":  {Repeat: route.RepeatByKey, Durable: true, Locality: route.Shared, Why: "_id absorbs it"},
		"window": {Repeat: route.RepeatByKey, Durable: true, Window: "2m", Locality: route.Shared, Why: "deduplicated by id"},
		"mqtt":   {NonDurableEgress: true, Durable: true, Locality: route.Shared, Why: "mqtt repeats", Raise: "an output that absorbs repeats"},
		"memory": {Locality: route.EveryNode, Why: "memory ends with its process"},
		"append": {Repeat: route.RepeatByTruncation, Durable: true, Locality: route.NodeLocal, Why: "cut to its recorded length"},
		"table":  {Repeat: route.RepeatByTransaction, LettersOnce: true, Durable: true, Locality: route.Shared, Why: "one transaction"},
		"inone":  {Repeat: route.RepeatByTransaction, System: "postgres://h/one", Durable: true, Locality: route.Shared, Why: "one transaction"},
		"intwo":  {Repeat: route.RepeatByTransaction, System: "postgres://h/two", Durable: true, Locality: route.Shared, Why: "one transaction"},
		"inbox":  {Repeat: route.RepeatByTransaction, Inbox: true, Durable: true, Locality: route.Shared, Why: "one transaction"},
		"load":   {Repeat: route.RepeatByTransaction, Load: true, Durable: true, Locality: route.Shared, Why: "one transaction"},
		"null":   {Discards: true, Locality: route.Shared},
	}
	inferStages = map[string]route.MiddlewareCapabilities{
		"map":       {Shape: route.ShapeMap, ReplaySame: true},
		"filter":    {Shape: route.ShapeDrop, ReplaySame: true},
		"id":        {Shape: route.ShapeMap, ReplaySame: true, SetsID: true},
		"split":     {Shape: route.ShapeSplit, ReplaySame: true},
		"lookup":    {Shape: route.ShapeMap},
		"aggregate": {Shape: route.ShapeMap, Stateful: true, ReplaySame: true},
		"buffer":    {Shape: route.ShapeHold, ReplaySame: true},
	}
)

func (inferTypes) Endpoint(name string) (route.EndpointType, bool) {
	t := route.EndpointType{Name: name, NewConfig: func() any { return new(nullConfig) }}
	if s, ok := inferSources[name]; ok {
		t.Source = func(any) route.SourceCapabilities { return s }
	}

	if s, ok := inferSinks[name]; ok {
		t.Sink = func(any) route.SinkCapabilities { return s }
	}

	return t, t.Source != nil || t.Sink != nil
}

func (inferTypes) Middleware(name string) (route.MiddlewareType, bool) {
	c, ok := inferStages[name]
	return route.MiddlewareType{
		Name: name, NewConfig: func() any { return new(nullConfig) }, Input: true, Output: true,
		Capabilities: func(any) route.MiddlewareCapabilities { return c },
	}, ok
}

func (inferTypes) EndpointNames() []string   { return nil }
func (inferTypes) MiddlewareNames() []string { return nil }

func inferSpec(line string) *route.Spec {
	words := strings.Fields(line)
	s := &route.Spec{Input: route.Endpoint{Type: words[0]}, Output: route.Endpoint{Type: words[1]}, Commit: route.CommitAuto, OnError: route.OnErrorStop}
	for _, w := range words[2:] {
		switch key, value, _ := strings.Cut(w, "="); key {
		case "commit":
			s.Commit = route.CommitMode(value)
		case "store":
			s.CheckpointStore = value
		case "on_error":
			s.OnError = route.OnError(value)
		default:
			s.Input.Middlewares = append(s.Input.Middlewares, route.Middleware{Type: key})
		}
	}

	return s
}

func TestInfer(t *testing.T) {
	t.Parallel()
	const (
		most, least, effectively, exactly = route.AtMostOnce, route.AtLeastOnce, route.EffectivelyOnce, route.ExactlyOnce
	)
	for _, c := range []struct {
		route string
		want  route.Guarantee
		raise string // words of it; "" = nothing to raise
	}{
		// input, output, then middlewares and keys.
		{"file parts", exactly, ""},
		{"kafka parts", exactly, ""},
		{"static parts", exactly, ""},
		{"file parts filter map", exactly, ""},
		{"file parts on_error=drop", exactly, ""},
		{"file parts store=postgres://h/d", exactly, ""},
		{"file parts store=memory", least, "checkpoint_store: coordinator"},
		{"query parts", exactly, ""},

		{"kafka append", exactly, ""},
		{"kafka append lookup", exactly, ""},
		{"kafka append aggregate", least, "no aggregate"},
		{"core append", most, "an input that resumes"},

		{"kafka sqlx", exactly, ""},
		{"file sqlx commit=transactional", exactly, ""},
		{"cdc sqlx filter", exactly, ""},
		{"kafka sqlx lookup", exactly, ""},
		{"kafka sqlx aggregate", least, "no aggregate"},
		{"kafka sqlx buffer", least, "no buffer"},
		{"kafka sqlx commit=separate", least, "commit: auto"},
		{"kafka sqlx store=coordinator", least, "no checkpoint_store"},
		{"kafka sqlx commit=separate store=memory", least, "coordinator, and commit: auto"},
		{"kafka async", most, "durable writes"},
		{"amqp sqlx", least, "an input that resumes"},
		{"memory sqlx", least, "an input that resumes"},
		{"core sqlx", most, "an input that resumes"},

		{"amqp inbox filter", exactly, ""},
		{"memory inbox id", exactly, ""},
		{"memory inbox", least, "the step id"},
		{"amqp inbox split", least, "an input that resumes"}, // several rows with one id
		{"amqp inbox commit=separate", least, "commit: auto"},
		{"core inbox", most, "an input that resumes"},

		{"kafka keyed", effectively, "transactional or writes parts"},
		{"amqp keyed", effectively, "transactional or writes parts"},
		{"kafka window", effectively, "transactional or writes parts"},
		{"query keyed", least, "keep their identity"},
		{"kafka keyed lookup", least, "no lookup"},
		{"core keyed", most, "an input that resumes"},

		{"kafka mqtt", least, "an output that absorbs repeats"},
		{"amqp mqtt", least, "an input that resumes at a position, such as kafka or file, and an output that absorbs repeats"},
		{"core mqtt", most, "an input that resumes"},
		{"kafka memory", most, "durable writes"},

		{"kafka null", exactly, ""},
		{"memory null", exactly, ""},
	} {
		in := route.Infer(inferSpec(c.route), inferTypes{})
		if in.Guarantee != c.want || len(in.Legs) != 1 || in.Legs[0].Guarantee != c.want || len(in.Conflicts) > 0 {
			t.Errorf("%s: got %s, want %s\n%s\n%s", c.route, in.Guarantee, c.want, strings.Join(in.Lines(), "\n"), in.Conflicts)
		}

		if (c.raise == "") != (in.Raise == "") || !strings.Contains(in.Raise, c.raise) {
			t.Errorf("%s: raise %q, want %q", c.route, in.Raise, c.raise)
		}

		if len(in.Legs[0].Reasons) == 0 {
			t.Errorf("%s: no reasons", c.route)
		}
	}

	if in := route.Infer(inferSpec("kafka window"), inferTypes{}); in.Legs[0].Window != "2m" {
		t.Errorf("the window is not stated: %+v", in.Legs[0])
	}
}

func TestInferConflicts(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"cdc parts":                       "cdc cannot",
		"amqp parts":                      "amqp cannot",
		"file parts aggregate":            "aggregate depends on earlier messages",
		"file parts buffer":               "buffer depends on earlier messages",
		"file parts lookup":               "lookup may give another result",
		"file parts split":                "a part could end between them",
		"kafka mqtt commit=transactional": "needs a transactional output",
		"kafka null commit=transactional": "needs a transactional output",
		"early mqtt":                      "delayed_ack: true cannot be used before mqtt",
		"file load":                       "this route never ends (set exit_on_empty: true)",
		"amqp load exit":                  "load_mode needs an input that can be read again after a crash, and amqp cannot",
	} {
		spec := inferSpec(strings.TrimSuffix(line, " exit"))
		spec.ExitOnEmpty = strings.HasSuffix(line, " exit")
		in := route.Infer(spec, inferTypes{})
		if len(in.Conflicts) != 1 || !strings.Contains(in.Conflicts[0], want) {
			t.Errorf("%s: %q, want %q", line, in.Conflicts, want)
		}
	}

	_, err := route.Decode("f.yaml", []byte("input: {cdc: {}}\noutput: {parts: {}}\n"), inferTypes{}, route.Options{})
	if err == nil || !strings.Contains(err.Error(), "f.yaml:2:1: route f: output: name_by: source_position needs an input that can repeat") {
		t.Errorf("decode: %v", err)
	}
}

// letters is the config of a middleware that takes dead letters.
type letters struct{ to route.Endpoint }

func (l letters) DeadLetters() *route.Endpoint { return &l.to }

// If a dead letter may be written twice, that lowers the guarantee of its leg, and so of the route (invariant 9).
func TestADLQThatForgetsLowersTheRouteAndSaysSo(t *testing.T) {
	t.Parallel()
	for to, want := range map[string]route.Guarantee{
		"mqtt": route.AtLeastOnce, "append": route.AtLeastOnce, "table": route.EffectivelyOnce, "null": route.ExactlyOnce,
	} {
		s := inferSpec("kafka sqlx on_error=dlq")
		s.Output.Middlewares = []route.Middleware{{Type: "map", Config: letters{route.Endpoint{Type: to}}}}
		in := route.Infer(s, inferTypes{})
		if in.Guarantee != want || len(in.Legs) != 2 || in.Legs[0].Guarantee != route.ExactlyOnce || in.Legs[1].Name != "dlq" || in.Legs[1].Guarantee != want {
			t.Errorf("%s: %s\n%s", to, in.Guarantee, strings.Join(in.Lines(), "\n"))
		}

		if want == route.AtLeastOnce && !strings.Contains(in.Raise, "detects duplicates by id") {
			t.Errorf("%s: raise %q", to, in.Raise)
		}
	}
}

// In the system of the output a letter is part of the transaction.
func TestADLQInTheSystemOfTheOutputIsExactlyOnce(t *testing.T) {
	t.Parallel()
	for to, want := range map[string]route.Guarantee{"inone": route.ExactlyOnce, "intwo": route.AtLeastOnce} {
		s := inferSpec("kafka inone on_error=dlq")
		s.Output.Middlewares = []route.Middleware{{Type: "map", Config: letters{route.Endpoint{Type: to}}}}
		if in := route.Infer(s, inferTypes{}); in.Guarantee != want {
			t.Errorf("%s: %s\n%s", to, in.Guarantee, strings.Join(in.Lines(), "\n"))
		}
	}
}

func TestALoadHasNoDLQAndIsNone(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{"file load table": "has no use for a dlq", "file sqlx load": "cannot be used in a dlq"} {
		words := strings.Fields(line)
		s := inferSpec(words[0] + " " + words[1] + " on_error=dlq")
		s.ExitOnEmpty = true
		s.Output.Middlewares = []route.Middleware{{Type: "map", Config: letters{route.Endpoint{Type: words[2]}}}}
		if in := route.Infer(s, inferTypes{}); len(in.Conflicts) != 1 || !strings.Contains(in.Conflicts[0], want) {
			t.Errorf("%s: %q", line, in.Conflicts)
		}
	}
}

func TestAppendingToASharedFileIsAConflict(t *testing.T) {
	t.Parallel()
	s := inferSpec("kafka append")
	s.SharedStorage = true
	if in := route.Infer(s, inferTypes{}); len(in.Conflicts) != 1 {
		t.Errorf("%q", in.Conflicts)
	}
}

// Invariant 9: a weaker route is refused, and told what would help.
func TestRequiredDeliveryRefusesAWeakerRoute(t *testing.T) {
	t.Parallel()
	in := route.Infer(inferSpec("kafka sqlx commit=separate"), inferTypes{})
	for _, g := range []route.Guarantee{"", route.AtMostOnce, route.AtLeastOnce} {
		if err := in.Meets(g); err != nil {
			t.Errorf("%s: %v", g, err)
		}
	}

	for _, g := range []route.Guarantee{route.EffectivelyOnce, route.ExactlyOnce} {
		err := in.Meets(g)
		var d *route.DeliveryError
		if !errors.As(err, &d) || d.Got != route.AtLeastOnce || !strings.Contains(err.Error(), "to raise it: commit: auto") {
			t.Errorf("%s: %v", g, err)
		}
	}
}
