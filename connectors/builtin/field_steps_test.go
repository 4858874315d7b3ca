package builtin_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

func TestGuaranteesAfterStepsThatChangeFields(t *testing.T) {
	t.Parallel()
	const (
		table  = `sqlx: {url: "postgres://h/d", table: t, columns: auto}`
		byID   = `mongodb: {url: "mongodb://h", database: d, id_field: id}`
		random = `{set: {n: {expression: rand(9)}}}, `
		unique = `{deduplication: {store: output, ttl_seconds: 1, key: "${payload:id}"}}`
	)

	for _, c := range []struct{ steps, output, want string }{
		{random + `{hash: id}, {rename: {n: m}}, {split: items}`, byID, "effectively-once"},
		{random + `{rename: {n: id}}`, byID, "at-least-once"},
		{random + `{set_metadata: {a: "${payload:n}"}}, {set: {id: "${metadata:a}"}}`, byID, "at-least-once"},
		{`split`, table, "at-least-once"},
		{`{id: "${payload:id}"}, {split: items}`, table, "exactly-once"},
		{`split, ` + unique, table, "exactly-once"},
		{unique + `, split`, table, "cannot be used with split"},
	} {
		spec, err := route.DecodeRoute("r", fmt.Sprintf("input: {mqtt: {url: h, topic: a}, steps: [%s]}\noutput: {%s}", c.steps, c.output), builtin.Registry())
		got := fmt.Sprint(err)
		if err == nil {
			got = string(route.Infer(spec, builtin.Registry()).Guarantee)
		}

		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
