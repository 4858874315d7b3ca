package sqlx

import "github.com/mqbridge/mqb/route"

// KeepFirstDefaults implements route.FirstDefaultsKeeper.
func (c *Config) KeepFirstDefaults(first route.FirstDefaults) {
	if first.Side != route.Output || first.InDLQ {
		return
	}

	isPostgres, writesColumns := c.dialect() == dialectPostgres, c.Columns != "" || c.InsertQuery != ""
	if writesColumns {
		first.Keep("on_inexact", &c.OnInexact, "round")
	}

	if len(c.Key) > 0 && c.Operation == "" {
		first.Keep("on_delete", &c.OnDelete, "ignore")
		first.Keep("on_truncate", &c.OnTruncate, "ignore")
	}

	if isPostgres && c.Columns != "" {
		first.Keep("identity_columns", &c.IdentityColumns, "generate")
	}

	if isPostgres && (writesColumns || c.LookupQuery != "") && !c.hasDateOrder() {
		c.usesServerDateOrder = true
		first.Note("url", "the server's datestyle")
	}
}
