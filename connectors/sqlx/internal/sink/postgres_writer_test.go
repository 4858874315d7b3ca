package sink

import (
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/output"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/message"
)

// Memory topics have no identity, and their partitions have equal names.
func TestMessageIDsOfTwoMemoryTopicsDiffer(t *testing.T) {
	t.Parallel()
	batch := message.NewBatch()
	batch.Append([]byte(`{}`), 0, 1)
	row := func(routeUID string) string {
		stmt, err := syntax.ParseStatement("INSERT INTO t (id) VALUES (${message:id})", dialect.Postgres)
		if err != nil {
			t.Fatal(err)
		}

		to := &PostgresSink{Postgres: &output.Postgres{Output: output.Output{Config: &config.Endpoint{}}}}
		claim := connectors.Claim{RouteUID: routeUID, Series: "s1", Partition: connectors.Partition{ID: "n1/0"}}
		types := []tableinfo.ColumnType{{OID: pgtype.TextOID, Column: &message.Column{Type: message.TypeText}}}
		w := new(postgresSession).newWriter(to, claim, plan{stmt: stmt, types: types}, nil)
		enc, _ := w.NewEncoder()
		got, _, err := enc.AppendRow(nil, batch, 0)
		if err != nil {
			t.Fatal(err)
		}

		return string(got)
	}
	if first, second := row("route 1"), row("route 2"); first == second {
		t.Errorf("records of two routes have the id %q", first)
	}
}
