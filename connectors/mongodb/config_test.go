//go:build servers

package mongodb_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

func TestGuarantees(t *testing.T) {
	t.Parallel()
	const (
		kafka = `kafka: {url: h, topic: t, group_id: g}`
		alone = `mongodb: {url: "mongodb://h", database: d`
		set   = `mongodb: {url: "mongodb://h/?replicaSet=rs0", database: d`
	)
	for _, c := range []struct {
		output string
		want   route.Guarantee
	}{
		{alone + "}", route.EffectivelyOnce},
		{alone + ", id_field: k}", route.EffectivelyOnce},
		{set + "}", route.ExactlyOnce},
		{`mongodb: {url: "mongodb+srv://h", database: d}`, route.ExactlyOnce},
		{set + ", capped_size_bytes: 4096}", route.EffectivelyOnce},
		{set + ", report_outcome: true}", route.EffectivelyOnce},
	} {
		if got := route.Infer(decode(t, kafka, c.output), builtin.Registry()).Guarantee; got != c.want {
			t.Errorf("%s: %s, want %s", c.output, got, c.want)
		}
	}
}

func TestMistakesAreFoundBeforeTheRouteRuns(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		`url: "http://h", database: d`:                                           "url: is not a list of hosts",
		`url: "mongodb://h"`:                                                     "database: is required",
		`url: "mongodb://h", database: d, password: hunter2`:                     "username: is missing",
		`url: "mongodb://h", database: d, id_field: "${payload:a"`:               "id_field",
		`url: "mongodb://h", database: d, format: raw, ttl_seconds: 5`:           "ttl_seconds: needs the field created_at",
		`url: "mongodb://h", database: d, find: "{}", aggregate_query: "[]"`:     "find: cannot be used with aggregate_query",
		`url: "mongodb://h", database: d, key: id`:                               "key: needs an output with format: raw",
		`url: "mongodb://h", database: d, format: raw, key: [a, b.c]`:            "key: must name top-level fields",
		`url: "mongodb://h", database: d, format: raw, key: a, id_field: a`:      "key: cannot be used with id_field",
		`url: "mongodb://h", database: d, format: json, operation: op`:           "operation: needs key or id_field",
		`url: "mongodb://h", database: d, format: raw, on_delete: mark`:          "deleted_column: is required",
		`url: "mongodb://h", database: d, id_field: a, version: n`:               "version: needs an output with format: raw",
		`url: "mongodb://h", database: d, format: raw, version: n`:               "version: needs key",
		`url: "mongodb://h", database: d, format: raw, key: n, version: n`:       "identifies the document",
		`url: "mongodb://h", database: d, format: raw, key: a, version: w.n`:     "version: must name a top-level field",
		`url: "mongodb://h", database: d, on_inexact: round`:                     "on_inexact: needs",
		`url: "mongodb://h", database: d, request_reply: true`:                   "not supported yet",
		`url: "mongodb://h", database: d, shared: true, request_reply: false`:    "",
		`url: "mongodb+srv://u:p@h", database: d, username: v, password: secret`: "",
	} {
		_, err := route.DecodeRoute("orders", "input: {static: x}\noutput: {mongodb: {"+keys+"}}\n", builtin.Registry())
		switch {
		case want == "" && err != nil, want != "" && err == nil:
			t.Errorf("%s: %v", keys, err)
		case err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2")):
			t.Errorf("%s: %v, want %q", keys, err, want)
		}
	}
}

func TestMaxRateNeedsACopy(t *testing.T) {
	t.Parallel()
	const endpoint = `{mongodb: {url: "mongodb://h", database: d, max_rate: 1MB`
	for _, text := range []string{"input: " + endpoint + ", consume: capture_new}}", "input: " + endpoint + ", consume: consumer}}", "input: {static: x}\noutput: " + endpoint + "}}"} {
		if _, err := route.DecodeRoute("orders", text, builtin.Registry()); err == nil || !strings.Contains(err.Error(), "limits only a copy") {
			t.Errorf("%s: %v", text, err)
		}
	}
}
