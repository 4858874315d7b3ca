package syntax

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/route"
)

// RecordKey describes the key by which the statement finds a row.
func (u *Upsert) RecordKey() *route.RecordKey {
	key := &route.RecordKey{
		Replaces: u.replaces, Why: "insert_query leaves a row whose key exists as it is",
		Condition: "each record has a value for the key: a unique index admits any number of NULLs",
	}
	if u.replaces {
		key.Why = "insert_query replaces the row with the same key"
	}

	if u.Target == nil {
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
func (u *Upsert) keyParts() (parts []route.KeyPart, obstacle string) {
	values := u.values
	varies := "insert_query doesn't name the key, and has a value that doesn't come from the record"
	if u.Target != nil && u.columns != nil {
		values, varies = nil, "the key after ON CONFLICT has a value that doesn't come from the record"
		named, _ := u.readExpression(u.Target)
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
		saysNow := slices.ContainsFunc(value, func(w Word) bool { return strings.EqualFold(w.Text, "'now'") || strings.EqualFold(w.Text, "'today'") })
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
