package sqlx

import (
	ckpt "github.com/mqbridge/mqb/checkpoint/postgres"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/mysql"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/route"
)

// ownState implements connectors.Type.OwnState. Only an output has tables of mqb's.
func ownState(config any, site connectors.Site) []connectors.StateServer {
	c := config.(*Config)
	if site.Leg == "" || site.Leg == connectors.LegDeadLetters || c.LookupQuery != "" {
		return nil
	}

	return c.stateTables(site, c.table, tableName{table: ckpt.DefaultTable}, tableName{table: tx.InboxTable})
}

// outboxState implements connectors.Type.OwnState.
func outboxState(config any, site connectors.Site) []connectors.StateServer {
	outbox := config.(*route.Outbox)
	messages, _ := parseTableName(outbox.Table) // CheckOutbox has checked it
	lanes := tableName{schema: messages.schema, table: messages.table + laneTableSuffix}

	return (&Config{URL: outbox.URL}).stateTables(site, tableName{}, messages, lanes)
}

// stateTables returns nothing for SQLite, whose tables are all equally durable. guarded may be empty.
func (c *Config) stateTables(site connectors.Site, guarded tableName, tables ...tableName) []connectors.StateServer {
	states := make([]connectors.OwnState, len(tables))
	for i, table := range tables {
		states[i].Name = c.dialect().quoteTable(table)
		if guarded.table != "" {
			states[i].Guards = c.dialect().quoteTable(guarded)
		}
	}

	switch c.dialect() {
	case dialectPostgres:
		return []connectors.StateServer{dial.Login{URL: c.URL, TLS: c.TLS, Access: site.Spec.Access}.Tables(states...)}
	case dialectMySQL:
		return []connectors.StateServer{mysql.Login{URL: c.URL, TLS: c.TLS, Access: site.Spec.Access}.Tables(states...)}
	}

	return nil
}
