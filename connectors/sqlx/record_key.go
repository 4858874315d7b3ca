package sqlx

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/route"
)

var _ route.KeyedOutput = (*Config)(nil)

// RecordKey implements route.KeyedOutput.
func (c *Config) RecordKey() *route.RecordKey {
	if c.Key != nil {
		return &route.RecordKey{
			Parts:    lists.Map(c.Key, func(column string) route.KeyPart { return route.KeyPart{Namespace: "payload", Name: column} }),
			Replaces: true, Why: "a row replaces the one with its key", Condition: "each record has a value for the key",
		}
	}

	if c.InsertQuery == "" || c.stmt == nil {
		return nil
	}

	if u := parseUpsert(c.stmt, dialectOf(c.URL)); u != nil && u.findsRow {
		return u.recordKey()
	}

	return nil
}

// Remarks warns about a query that takes the changes of one transaction for the same.
func (c *Config) Remarks(side route.Side) (remarks []string) {
	if side == route.Input || c.InsertQuery == "" || c.stmt == nil {
		return nil
	}

	if c.stmt.guardRemark != "" {
		remarks = append(remarks, "insert_query: "+c.stmt.guardRemark)
	}

	if u := parseUpsert(c.stmt, dialectOf(c.URL)); u != nil && u.target != nil {
		remarks = append(remarks, changes.KeyRemarks("insert_query", u.recordKey().Parts)...)
	}

	return remarks
}

func (u *upsert) recordKey() *route.RecordKey {
	key := &route.RecordKey{
		Replaces: u.replaces, Why: "insert_query leaves a row whose key exists as it is",
		Condition: "each record has a value for the key: a unique index admits any number of NULLs",
	}
	if u.replaces {
		key.Why = "insert_query replaces the row with the same key"
	}

	if u.target == nil {
		key.Condition = "the table has a unique index on columns that insert_query sets, and none of them is NULL"
	}

	key.Parts, key.Obstacle = u.keyParts()
	switch column := u.changesAgain(); {
	case u.isPartial:
		key.Obstacle = "the index after ON CONFLICT covers only some rows"
	case column != "":
		key.Obstacle = "insert_query may change " + column + " again when a record is repeated"
	}

	return key
}

// pureFunctions give the same result for the same arguments. Any other function may vary.
var pureFunctions = slices.Concat(choosingFunctions, []string{
	"LOWER", "UPPER", "TRIM", "LTRIM", "RTRIM", "BTRIM", "CONCAT", "CONCAT_WS", "SUBSTR", "SUBSTRING", "LEFT", "RIGHT", "REPLACE", "LPAD", "RPAD",
	"MD5", "SHA1", "SHA2", "SHA256", "HEX", "UNHEX", "ENCODE", "DECODE", "UUID_TO_BIN", "ABS", "ROUND", "FLOOR", "JSON_EXTRACT", "JSON_UNQUOTE",
	"TO_TIMESTAMP", "TO_DATE", "FROM_UNIXTIME", "STR_TO_DATE", "DATE_TRUNC",
})

// keyParts returns what the key is made of. If the statement doesn't name the key, any value may be part of it.
func (u *upsert) keyParts() (parts []route.KeyPart, obstacle string) {
	values := u.values
	varies := "insert_query doesn't name the key, and has a value that doesn't come from the record"
	if u.target != nil && u.columns != nil {
		values, varies = nil, "the key after ON CONFLICT has a value that doesn't come from the record"
		named, _ := u.readExpression(u.target)
		for _, column := range named {
			at := slices.Index(u.columns, column.column)
			if at < 0 {
				return nil, "insert_query has no value for the key " + column.column
			}

			values = append(values, u.values[at])
		}
	}

	for _, value := range values {
		operands, functions := u.readExpression(value)
		saysNow := slices.ContainsFunc(value, func(w word) bool { return strings.EqualFold(w.text, "'now'") || strings.EqualFold(w.text, "'today'") })
		if saysNow || slices.ContainsFunc(functions, func(name string) bool { return !slices.Contains(pureFunctions, name) }) {
			return nil, varies
		}

		for _, read := range operands {
			if read.token == nil { // such as DEFAULT
				return nil, varies
			}

			parts = append(parts, route.KeyPartsOf([]route.Token{*read.token})...)
		}
	}

	if len(parts) == 0 {
		return nil, "the key of insert_query is the same for all records"
	}

	return parts, ""
}
