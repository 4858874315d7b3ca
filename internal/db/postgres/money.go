package postgres

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"
)

// The server stores money as a count of the smallest coin, and lc_monetary says where the point is. The sessions of
// a sync always show two decimal places, so their text is the amount only for such a currency.
const (
	moneyDigitsSQL   = "scale(0::money::numeric)"
	shownMoneyDigits = "2"
	// moneyDigitsKey is where a connection keeps the digits that it had before SessionSettings.
	moneyDigitsKey = "money digits"
)

// moneyTypesSQL lists money, and the arrays, domains, ranges and rows that are made of it.
const moneyTypesSQL = `WITH RECURSIVE made(whole, part) AS (
		SELECT oid, unnest(ARRAY[typelem, typbasetype]) FROM pg_type
		UNION ALL SELECT unnest(ARRAY[rngtypid, (to_jsonb(r) ->> 'rngmultitypid')::oid]), rngsubtype FROM pg_range r
		UNION ALL SELECT reltype, atttypid FROM pg_attribute JOIN pg_class c ON c.oid = attrelid),
	found(oid) AS (SELECT 'pg_catalog.money'::regtype::oid UNION SELECT whole FROM found JOIN made ON part = oid WHERE whole <> 0)
	SELECT array_agg(oid) FROM found`

// markMoney gives the types with money a unit, unless their text is the amount.
func markMoney(ctx context.Context, conn *pgx.Conn, types map[TypeKey]TypeFacts) error {
	digits, ok := conn.PgConn().CustomData()[moneyDigitsKey].(string)
	if !ok || digits == shownMoneyDigits {
		return nil
	}

	var oids []uint32
	if err := conn.QueryRow(ctx, moneyTypesSQL).Scan(&oids); err != nil {
		return err
	}

	for key, facts := range types {
		if slices.Contains(oids, key.OID) {
			facts.unit = "money whose lc_monetary has " + digits + " decimal places"
			types[key] = facts
		}
	}

	return nil
}
