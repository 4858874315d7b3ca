package dbsync_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

//tier:all
func TestSettingsWithoutAnEffectAreRefused(t *testing.T) {
	t.Parallel()
	const source, target = `sync: {url: "postgres://h/a"}`, `sync: {url: "postgres://h/b"}`
	for _, test := range []struct{ input, output, more, want string }{
		{source, `"null": {}`, "", "both the input and the only output"},
		{`file: {path: in.jsonl}`, target, "", "both the input and the only output"},
		{source, `fanout: [{` + target + `}, {"null": {}}]`, "", "both the input and the only output"},
		{`file: {path: in.jsonl}`, `"null": {}, middlewares: [{dlq: {endpoint: {` + target + `}}}]`, "", "cannot hold dead letters"},
		{source + `, middlewares: [{filter: "a > 1"}]`, target, "", "takes no steps"},
		{source, target, "on_error: drop", "can't leave rows out"},
		{source, target, `checkpoint_store: "postgres://h/c"`, "keeps its position in the target"},
		{`sync: {url: "postgres://h/a", connections: 2}`, target, "", "is a setting of the output"},
		{source, `sync: {url: "postgres://h/b", tables: t}`, "", "is a setting of the input"},
		{`sync: {url: "postgres://h/a", exclude_columns: password}`, target, "", "names no table"},
		{source, `sync: {url: "postgres://h/b", name: "My Sync"}`, "", "lower-case letters"},
		{`sync: {url: "mysql://h/a", set_replica_identity: true}`, target, "", "is only for a PostgreSQL source"},
		{source, `sync: {url: "postgres://h/b", set_replica_identity: true}`, "", "is a setting of the input"},
		{source, `sync: {url: "postgres://h/b", max_rate: 1MB}`, "", "is a setting of the input"},
		{`sync: {url: "postgres://h/a", verify_every: 24h}`, target, "", "is a setting of the output"},
		{source, `sync: {url: "postgres://h/b", verify_every: 24}`, "", "verify_every"},
		{source, `sync: {url: "mysql://h/b", schema: full}`, "", "the full schema can only move"},
		{source, `sync: {url: "postgres://h/b", nul_chars: strip}`, "", "only for a sync from MySQL to PostgreSQL"},
		{`sync: {url: "mysql://h/a"}`, `sync: {url: "mysql://h/b", zero_dates: "null"}`, "", "only for a sync from MySQL to PostgreSQL or ClickHouse"},
		{`sync: {url: "mysql://h/a"}`, `sync: {url: "postgres://h/b", zero_dates: null}`, "", `write "null" in quotes`},
		{`sync: {url: "sqlite:///a.db"}`, target, "", "must begin with one of postgres://"},
		{source, `sync: {url: "mongodb://h/b"}`, "", "MongoDB can only be synced with MongoDB"},
	} {
		text := "input: {" + test.input + "}\noutput: {" + test.output + "}\n" + test.more
		if _, err := route.DecodeRoute("r", text, builtin.Registry()); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s\ngot %v, want %q", text, err, test.want)
		}
	}
}

//tier:all
func TestTheGuaranteeDependsOnTheTarget(t *testing.T) {
	t.Parallel()
	for target, want := range map[string]route.Guarantee{"mysql://h/b": route.ExactlyOnce, "sqlite:///b.db": route.ExactlyOnce, "clickhouse://h/b": route.EffectivelyOnce} {
		spec, err := route.DecodeRoute("r", `{input: {sync: {url: "postgres://h/a"}}, output: {sync: {url: "`+target+`"}}}`, builtin.Registry())
		if err != nil {
			t.Fatal(err)
		}

		if got := route.Infer(spec, builtin.Registry()).Guarantee; got != want {
			t.Errorf("into %s: %s, want %s", target, got, want)
		}
	}
}
