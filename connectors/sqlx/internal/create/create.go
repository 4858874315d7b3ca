// Package create chooses the columns and types of a missing table from the first messages. A Plan also alters
// a table, so that it holds later ones.
package create

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/message"
)

// PostgresSQL returns the statement that creates a table for the messages. plan may be nil.
func PostgresSQL(ctx context.Context, conn *pgx.Conn, cfg *config.Endpoint, messages *message.Batch, plan *Plan) (string, error) {
	columns, err := inferColumns(cfg, messages, plan)
	if err != nil {
		return "", refuseCreate(err)
	}

	if err := forgetMissingTypes(ctx, conn, columns); err != nil {
		return "", err
	}

	sql, err := createSQL(cfg, columns, postgresTypeOf)
	if err != nil {
		return "", refuseCreate(err)
	}

	return plan.withComment(sql), nil
}

// forgetMissingTypes replaces a domain, an enum or the type of an extension if this database lacks it.
func forgetMissingTypes(ctx context.Context, conn *pgx.Conn, columns []inferredColumn) (err error) {
	hasType := map[string]bool{}
	for i := range columns {
		source := &columns[i].source
		if columns[i].system != message.SystemPostgres || source.Native == "" {
			continue
		}

		if _, isKnown := hasType[source.Native]; !isKnown {
			if hasType[source.Native], err = postgres.HasType(ctx, conn, source.Native); err != nil {
				return err
			}
		}

		if !hasType[source.Native] {
			source.Native = ""
		}
	}

	return nil
}

func postgresTypeOf(column *inferredColumn) string {
	typ := postgres.TypeOf(column.system, column.source)
	if column.system == message.SystemPostgres && column.source.Native == "" && !column.isKey {
		return cmp.Or(strings.Replace(typ, "jsonb", "json", 1), "text") // the domain may be one of json, whose text jsonb would change
	}

	return cmp.Or(typ, column.kind.typeIn(dialect.Postgres))
}

// createSQL returns the statement that creates the table. typeOf returns the type of a column.
func createSQL(cfg *config.Endpoint, columns []inferredColumn, typeOf func(*inferredColumn) string) (string, error) {
	if err := checkVersion(cfg, columns, typeOf); err != nil {
		return "", err
	}

	d := cfg.Dialect()
	var definitions []string
	for i := range columns {
		definitions = append(definitions, strings.TrimSpace(d.QuoteNames(columns[i].name)+" "+typeOf(&columns[i])))
	}

	if cfg.ExtraColumn != "" {
		definitions = append(definitions, d.QuoteNames(cfg.ExtraColumn)+" "+kindJSON.typeIn(d))
	}

	if cfg.DeletedColumn != "" {
		definitions = append(definitions, d.QuoteNames(cfg.DeletedColumn)+" boolean NOT NULL DEFAULT false")
	}

	if cfg.Key != nil {
		definitions = append(definitions, "PRIMARY KEY ("+d.QuoteNames(cfg.Key...)+")")
	}

	if definitions == nil {
		return "", errors.New("no message of the first transaction has a field")
	}

	return "CREATE TABLE IF NOT EXISTS " + cfg.QuotedTable() + " (" + strings.Join(definitions, ", ") + ")" + d.Phrases().TableOptions, nil
}

func refuseCreate(err error) error {
	return connectors.Permanent(err, "create the table yourself, or correct the route")
}

// QueueSQL returns the statement that creates a table for whole payloads, which an input reads as a queue.
func QueueSQL(cfg *config.Endpoint) string {
	return "CREATE TABLE IF NOT EXISTS " + cfg.QuotedTable() + cfg.Dialect().Phrases().QueueTable
}
