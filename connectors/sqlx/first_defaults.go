package sqlx

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// KeepFirstDefaults implements route.FirstDefaultsKeeper.
func (c *Config) KeepFirstDefaults(first route.FirstDefaults) {
	if first.Side != route.Output || first.InDLQ {
		return
	}

	isPostgres, writesColumns := dialectOf(c.URL) == dialectPostgres, c.Columns != "" || c.InsertQuery != ""
	if writesColumns && !first.IsSet("on_inexact") {
		c.OnInexact, c.hasFirstRounding = "round", true
		first.Note("on_inexact", "the server's rounding")
	}

	if len(c.Key) > 0 && c.Operation == "" {
		first.Keep("on_delete", &c.OnDelete, "ignore")
		first.Keep("on_truncate", &c.OnTruncate, "ignore")
	}

	if isPostgres && c.Columns != "" {
		first.Keep("identity_columns", &c.IdentityColumns, "generate")
	}

	if isPostgres && (writesColumns || c.LookupQuery != "") && !(*endpoint)(c).hasDateOrder() {
		c.usesServerDateOrder = true
		first.Note("url", "the server's datestyle")
	}
}

// castFirstKey wraps the literal dst[from:] in a cast, if it is a time in a key that MySQL or MariaDB
// would round. Without the cast, a condition wouldn't find the row that the same literal has inserted.
func (e *values) castFirstKey(dst []byte, from int, to *columnType) []byte {
	if !e.converter.HasFirstRounding || e.literals != dialectMySQL || !to.field.IsKey || bytes.IndexByte(dst[from:], '.') < 0 {
		return dst
	}

	before, typ := "(CAST(", " AS DATETIME("
	switch {
	case to.is(message.TypeDate):
		before = "DATE(CAST("
	case to.is(message.TypeTime):
		typ = " AS TIME("
	case !to.is(message.TypeTimestamp) && !to.is(message.TypeInstant):
		return dst
	}

	dst = append(slices.Insert(dst, from, []byte(before)...), typ...)
	return append(strconv.AppendInt(dst, int64(to.column.Scale), 10), ")))"...)
}
