package sqlx

import (
	ckpt "github.com/mqbridge/mqb/checkpoint/postgres"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/route"
)

// ownState implements connectors.Type.OwnState. Only an output has tables of mqb's.
func ownState(keys any, site connectors.Site) []connectors.StateServer {
	c := endpointOf(keys)
	if site.Leg == "" || site.Leg == connectors.LegDeadLetters || c.LookupQuery != "" {
		return nil
	}

	return c.stateTables(site, c.tableName(), tableName{table: ckpt.DefaultTable}, tableName{table: tx.InboxTable})
}

// outboxState implements connectors.Type.OwnState.
func outboxState(config any, site connectors.Site) []connectors.StateServer {
	outbox := config.(*route.Outbox)
	messages, _ := parseTableName(outbox.Table) // CheckOutbox has checked it
	lanes := tableName{schema: messages.schema, table: messages.table + laneTableSuffix}

	return (&endpoint{URL: outbox.URL}).stateTables(site, tableName{}, messages, lanes)
}

// stateTables describes mqb's own tables in the database. guarded may be empty.
func (c *endpoint) stateTables(site connectors.Site, guarded tableName, tables ...tableName) []connectors.StateServer {
	states := make([]connectors.OwnState, len(tables))
	for i, table := range tables {
		states[i].Name = c.dialect().quoteTable(table)
		if guarded.table != "" {
			states[i].Guards = c.dialect().quoteTable(guarded)
		}
	}

	return c.dialect().stateServers(c.URL, c.TLS, site.Spec.Access, states)
}
