package middleware_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

func TestASecondPartitionOfAKeyIsAHazardOnlyIfTheLastWriteWins(t *testing.T) {
	t.Parallel()
	const (
		collection = `mongodb: {url: "mongodb://h/?replicaSet=rs0", database: d, format: raw`
		table      = `sqlx: {url: "postgres://h/d", table: t, columns: auto`
	)

	for output, isHazard := range map[string]bool{
		collection + ", key: k}":             true,
		collection + ", key: k, version: n}": false,
		collection + ", id_field: k}":        false,
		table + ", key: k}":                  true,
		table + ", key: k, version: n}":      false,
		table + "}":                          false,
	} {
		spec, err := route.DecodeRoute("r", fmt.Sprintf("input: {kafka: {url: h, topic: t, group_id: g}, steps: [{aggregate: %s}]}\noutput: {%s}\n",
			`{store: "sqlite://`+filepath.Join(t.TempDir(), "state.db")+`", key: "${payload:k}", into: s, fields: {n: count}}`, output), builtin.Registry())
		if err != nil {
			t.Fatal(err)
		}

		inferred := route.Infer(spec, builtin.Registry())
		explained := strings.Join(inferred.Lines(), "\n")
		if inferred.Guarantee != route.ExactlyOnce || strings.Contains(explained, "As long as: each key of aggregate comes from one partition") != isHazard {
			t.Errorf("%s:\n%s", output, explained)
		}

		// Each call is another node, which shares only the store with the others.
		warningsOf := func(partition, series string, payloads ...string) int {
			stages, err := builtin.Registry().Stages(spec, spec.Input.Middlewares, nil, connectors.Env{})
			if err != nil {
				t.Fatal(err)
			}

			defer stages[0].Close()
			var log bytes.Buffer
			m, err := stages[0].Open(t.Context(), connectors.Claim{Series: series, Partition: connectors.Partition{ID: partition}, Log: slog.New(slog.NewTextHandler(&log, nil))})
			if err == nil {
				err = m.Process(t.Context(), records(0, payloads...))
			}

			if err != nil {
				t.Fatal(err)
			}

			return strings.Count(log.String(), "set the output's version")
		}

		if early := warningsOf("p", "1", `{"k":1}`, `{"k":2}`) + warningsOf("q", "1", `{"k":3}`) + warningsOf("p", "2", `{"k":1}`); early != 0 {
			t.Errorf("%s: %d warnings while each key had one partition", output, early)
		}

		if got := warningsOf("q", "2", `{"k":1}`, `{"k":2}`); got > 1 || (got == 1) != isHazard {
			t.Errorf("%s: %d warnings", output, got)
		}
	}
}
