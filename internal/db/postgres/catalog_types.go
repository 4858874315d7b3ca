package postgres

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/message"
)

type TypeKey struct {
	OID      uint32
	Modifier int32
}

// TypeFacts is what the catalog says about the type of a column.
type TypeFacts struct {
	OID uint32
	// Base is the type without its domains. Cast is its name without a size, since a cast to varchar(3) would
	// cut a text that the column refuses.
	Base uint32
	Cast string
	// Needs lists the types of the user from which it is made, in the order of their creation.
	Needs []NeededType
	// Labels is StoredColumn.Labels.
	Labels map[string]uint32

	column message.Column
	unit   string
}

// Column returns a column of this type, without a name. The caller may change it and its Element.
func (t TypeFacts) Column() message.Column {
	column := t.column
	if column.Element != nil {
		column.Element = new(*column.Element)
	}

	return column
}

// NeededType is a type that a target may lack.
type NeededType struct {
	Name   string `json:"name"`
	Schema string `json:"schema"`
	// Create is the statement for an enum or a domain.
	Create    string `json:"create,omitempty"`
	Extension string `json:"extension,omitempty"`
}

// Details is db.Column.Details.
type Details struct {
	Cast      string       `json:"cast"`
	Collation string       `json:"collation,omitempty"`
	Needs     []NeededType `json:"needs,omitempty"`
}

func (t TypeFacts) details(collation string) string {
	text, _ := json.Marshal(Details{Cast: t.Cast, Collation: collation, Needs: t.Needs})
	return string(text)
}

// DetailsOf returns the zero value for a column of another system.
func DetailsOf(table *db.Table, column int) (found Details) {
	if table.System == message.SystemPostgres {
		_ = json.Unmarshal([]byte(table.Columns[column].Details), &found)
	}

	return found
}

// typesSQL has no JOIN with pg_type, which would hide its oid in PostgreSQL 11.
const typesSQL = `WITH RECURSIVE step(origin, depth, type, is_element) AS (
		SELECT oid, 0, oid, false FROM pg_type WHERE oid = ANY ($1::int8[]::oid[])
		UNION ALL
		SELECT origin, depth + 1, CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END, is_element OR typtype <> 'd'
		FROM step, pg_type WHERE oid = type AND (typtype = 'd' OR typoutput = 'array_out'::regproc))
	SELECT origin::int8 AS oid, (array_agg(oid::int8 ORDER BY depth DESC) FILTER (WHERE NOT is_element))[1] AS base,
		(array_agg(format_type(oid, -1) ORDER BY depth DESC) FILTER (WHERE NOT is_element))[1] AS cast,
		(array_agg((SELECT json_object_agg(enumlabel, e.xmin::text::int8) FROM pg_enum e WHERE enumtypid = t.oid) ORDER BY depth DESC))[1] AS labels,
		json_agg(json_build_object('name', format_type(oid, NULL), 'schema', (SELECT nspname FROM pg_namespace WHERE oid = typnamespace),
			'extension', (SELECT extname FROM pg_depend d JOIN pg_extension e ON e.oid = d.refobjid WHERE classid = 'pg_type'::regclass AND objid = t.oid AND deptype = 'e'),
			'create', CASE typtype
				WHEN 'e' THEN format('CREATE TYPE %s AS ENUM (%s)', format_type(oid, NULL),
					(SELECT string_agg(quote_literal(enumlabel), ', ' ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = t.oid))
				WHEN 'd' THEN concat_ws(' ', 'CREATE DOMAIN', format_type(oid, NULL), 'AS', format_type(typbasetype, typtypmod)) END)
			ORDER BY depth DESC) FILTER (WHERE oid >= 16384 AND (typtype = 'd' OR typoutput <> 'array_out'::regproc)) AS needs
	FROM step, pg_type t WHERE oid = type GROUP BY origin`

// DescribeTypes fills in the values of a map.
func DescribeTypes(ctx context.Context, conn *pgx.Conn, types map[TypeKey]TypeFacts) error {
	if len(types) == 0 {
		return nil
	}

	var asked []ColumnType
	var oids []uint32
	for key := range types {
		asked, oids = append(asked, ColumnType{OID: key.OID, Modifier: key.Modifier}), append(oids, key.OID)
	}

	columns, err := DescribeColumns(ctx, conn, asked)
	if err != nil {
		return err
	}

	var found []TypeFacts
	if err := QueryJSON(ctx, conn, &found, typesSQL, oids); err != nil {
		return err
	}

	for i, column := range asked {
		var known TypeFacts
		if at := slices.IndexFunc(found, func(t TypeFacts) bool { return t.OID == column.OID }); at >= 0 {
			known = found[at]
		}

		known.column = columns[i]
		types[TypeKey{column.OID, column.Modifier}] = known
	}

	return markMoney(ctx, conn, types)
}
