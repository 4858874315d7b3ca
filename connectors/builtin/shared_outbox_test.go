package builtin_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

func decodeWithOutbox(input, output, more string) (*route.File, error) {
	text := "delivery_mode: shared_outbox\ninput: {" + input + "}\noutput: {" + output + "}\n" + more
	return route.Decode("orders.yaml", []byte(text), builtin.Registry(), route.Options{})
}

const (
	outboxKafka = "kafka: {url: h, topic: t, group_id: g}"
	outboxMQTT  = "mqtt: {url: h, topic: t}"
	outboxTable = "sqlx: {url: 'postgres://h/d', table: t, columns: auto}"
)

func TestGuaranteesWithASharedOutbox(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		input, output string
		want          route.Guarantee
	}{
		{outboxKafka, outboxMQTT, route.AtLeastOnce},
		{outboxKafka, outboxTable, route.EffectivelyOnce},
		{outboxKafka + ", middlewares: [{weak_join: {group_by: k, expected_count: 2, timeout_ms: 1}}]", outboxTable, route.AtLeastOnce},
		{outboxKafka + ", middlewares: [unpack]", outboxTable, route.AtLeastOnce},
		{outboxMQTT, outboxTable, route.AtLeastOnce},
		{outboxMQTT + ", middlewares: [{id: '${payload:id}'}]", outboxTable, route.EffectivelyOnce},
		{"mqtt: {url: h, topic: a, delayed_ack: true}", outboxMQTT, route.AtMostOnce},
		{outboxKafka, "mqtt: {url: h, topic: t, qos: 0}", route.AtMostOnce},
		{"sqlx: {url: 'postgres://h/d', table: s, cursor_column: id}", "nats: {url: h, subject: s, stream: s, deduplicate: true}", route.AtLeastOnce},
	} {
		file, err := decodeWithOutbox(c.input, c.output, "")
		if err != nil {
			t.Errorf("%s to %s: %v", c.input, c.output, err)
			continue
		}

		for _, spec := range file.Routes {
			if in := route.Infer(spec, builtin.Registry()); in.Guarantee != c.want || c.input == outboxKafka && strings.Contains(in.Raise, "an input") {
				t.Errorf("%s to %s is %s, want %s:\n%s", c.input, c.output, in.Guarantee, c.want, strings.Join(in.Lines(), "\n"))
			}
		}
	}
}

func TestMistakesWithASharedOutboxAreRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ input, output, more, want string }{
		{outboxKafka, outboxMQTT, "outbox: {url: 'redis://h'}", "outbox.url: must begin with postgres://"},
		{outboxKafka, outboxMQTT, "outbox: {table: " + strings.Repeat("t", 53) + "}", "outbox.table: has more than 52 bytes"},
		{outboxKafka, outboxMQTT, "outbox: {max_depth: 0}", "outbox.max_depth"},
		{outboxKafka, outboxMQTT, "shared_storage: true", "set outbox: {url"},
		{outboxKafka, "file: {path: out, name_by: source_position}", "", "parts are named by positions"},
		{"http: {url: '127.0.0.1:1'}", "response: {}", "", "answers the caller"},
		{"file: {path: a.jsonl}", "file: {path: a.jsonl}", "", "the input reads this output"},
		{outboxKafka, "shared_outbox: {}", "", "unknown endpoint"},
	} {
		if _, err := decodeWithOutbox(c.input, c.output, c.more); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("want %q, got %v", c.want, err)
		}
	}

	for text, want := range map[string]string{
		"a: {input: {static: x}, outbox: {table: t}}":                                           "needs delivery_mode",
		"a.outbox: {input: {static: x}, delivery_mode: shared_outbox}":                          "cannot end with .outbox",
		"a: {input: {static: x}, delivery_mode: shared_outbox}\na.outbox: {input: {static: x}}": "the drainer of route a",
	} {
		if _, err := route.Decode("f.yaml", []byte(text), builtin.Registry(), route.Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

func TestASharedOutboxSaysWhereItIsWithoutItsPassword(t *testing.T) {
	t.Parallel()
	local, err := decodeWithOutbox(outboxKafka, outboxMQTT, "")
	if err != nil || len(local.Warnings) != 1 || !strings.Contains(local.Warnings[0], "stay on one node") {
		t.Fatalf("the default: %+v, %v", local, err)
	}

	shared, err := decodeWithOutbox(outboxKafka, outboxMQTT, "outbox: {url: 'postgres://u:secret@db/d'}")
	if err != nil || len(shared.Warnings) > 0 {
		t.Fatalf("PostgreSQL: %+v, %v", shared, err)
	}

	for _, spec := range shared.Routes {
		if shown := spec.Masked() + strings.Join(route.Infer(spec, builtin.Registry()).Lines(), "\n"); strings.Contains(shown, "secret") || !strings.Contains(shown, "__mqb_outbox of postgres://u:***@db/d") {
			t.Errorf("%s shows:\n%s", spec.Name, shown)
		}
	}
}

func TestAccessRulesApplyToASharedOutbox(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	rules, err := access.New(access.Options{FileRoots: []string{root}})
	if err != nil {
		t.Fatal(err)
	}

	for dir, isAllowed := range map[string]bool{root: true, t.TempDir(): false} {
		text := "{delivery_mode: shared_outbox, input: {static: x}, outbox: {url: 'sqlite://" + dir + "/o.db'}}"
		if _, err := route.DecodeRoute("orders.outbox", text, builtin.Registry().WithAccess(rules)); (err == nil) != isAllowed {
			t.Errorf("%s: %v", dir, err)
		}
	}
}
