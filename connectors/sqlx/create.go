package sqlx

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// tableEncoder adds the name of the table to errors.
type tableEncoder struct {
	tx.Encoder
	table string
}

// AppendRow implements tx.Encoder.
func (e tableEncoder) AppendRow(dst []byte, batch *message.Batch, i int) ([]byte, rowKind, error) {
	dst, kind, err := e.Encoder.AppendRow(dst, batch, i)
	if err != nil && e.table != "" {
		err = fmt.Errorf("table %s: %w", e.table, err)
	}

	return dst, kind, err
}

// payloadEncoder is the encoder of transactions that begin before the table exists. Their
// rows are unchanged payloads.
type payloadEncoder struct{}

func (payloadEncoder) AppendRow(dst []byte, batch *message.Batch, i int) ([]byte, rowKind, error) {
	payload := batch.Payload(i)
	if err := checkJSON(payload); err != nil {
		return dst, 0, err
	}

	if payload[skipSpace(payload, 0)] != '{' {
		return dst, 0, errNoObject
	}

	return append(dst, payload...), 0, nil
}

func (w *writer) ensureTarget(ctx context.Context, txn *tx.Txn) (*target, error) {
	if found := w.target.Load(); found != nil {
		return found, nil
	}

	created, err := w.createTable(ctx, txn)
	w.target.Store(created)
	return created, err
}

// maxCreateTries is how often a missing table is created. Another partition may create it at
// the same time, and IF NOT EXISTS doesn't prevent that conflict.
const maxCreateTries = 5

// createTable returns the table, or nil if the transaction needs none (see waitsForRows).
func (w *writer) createTable(ctx context.Context, txn *tx.Txn) (*target, error) {
	op := "create table " + w.sink.cfg.quotedTable()
	for try := 1; ; try++ {
		target, err := w.sink.findTarget(ctx, w.conn)
		if err != nil {
			return nil, err
		}

		if target != nil {
			return target, nil
		}

		if waitsForRows(w.sink.cfg, &w.claim, txn) {
			return nil, nil
		}

		sql, err := postgresSQL(ctx, w.conn, w.sink.cfg, txn.Messages())
		if err != nil {
			return nil, w.wrapError(op, err)
		}

		if err := w.claim.Gate(); err != nil {
			return nil, err
		}

		// Use a separate transaction, so that other partitions don't have to wait for the
		// rows. An empty table is harmless.
		if _, err = w.pg.Exec(ctx, sql).ReadAll(); err != nil && (try == maxCreateTries || !lostCreateRace(err)) {
			return nil, w.wrapError(op, err)
		}

		if err == nil {
			w.claim.Log.Info("table created", "sql", sql)
		}
	}
}

// postgresSQL returns the statement that creates a table for the messages. A domain, an enum or the type of
// an extension is replaced if this database lacks it.
func postgresSQL(ctx context.Context, conn *pgx.Conn, cfg *endpoint, messages *message.Batch) (string, error) {
	columns, err := inferColumns(cfg, messages)
	if err != nil {
		return "", refuseCreate(err)
	}

	hasType := map[string]bool{}
	for i := range columns {
		source := &columns[i].source
		if columns[i].system != message.SystemPostgres || source.Native == "" {
			continue
		}

		if _, isKnown := hasType[source.Native]; !isKnown {
			if hasType[source.Native], err = postgres.HasType(ctx, conn, source.Native); err != nil {
				return "", err
			}
		}

		if !hasType[source.Native] {
			source.Native = ""
		}
	}

	sql, err := createSQL(cfg, columns, postgresTypeOf)
	if err != nil {
		return "", refuseCreate(err)
	}

	return sql, nil
}

func postgresTypeOf(column *inferredColumn) string {
	typ := postgres.TypeOf(column.system, column.source)
	if column.system == message.SystemPostgres && column.source.Native == "" && !column.isKey {
		return cmp.Or(strings.Replace(typ, "jsonb", "json", 1), "text") // the domain may be one of json, whose text jsonb would change
	}

	return cmp.Or(typ, column.kind.typeIn(dialectPostgres))
}

// lostCreateRace reports whether another session created the table first.
func lostCreateRace(err error) bool {
	return slices.Contains([]string{"23505", "42P07", "42710"}, postgres.Code(err))
}

// waitsForRows reports whether a transaction for a missing table only removes rows, and doesn't show the
// table's columns. Then it has nothing to do, and a later one creates the table.
func waitsForRows(cfg *endpoint, claim *connectors.Claim, txn *tx.Txn) bool {
	if cfg.Key == nil || txn.UsesInbox() { // an inbox needs the ids of the messages
		return false
	}

	// A middleware may compute fields, of which a delete shows nothing.
	hasMiddlewares := len(claim.Spec.Input.Middlewares) > 0 ||
		slices.ContainsFunc(claim.Spec.Outputs(), func(leg route.OutputLeg) bool { return len(leg.Middlewares()) > 0 })

	messages, reader := txn.Messages(), changes.NewReader(cfg.ApplySettings, cfg.Key, slog.New(slog.DiscardHandler))
	for i := range messages.Len() {
		table := messages.Row(i).Table
		if edit, err := reader.Read(messages, i); err != nil || edit.Action == changes.ActionWrite || table != nil && len(table.Columns) > 0 && !hasMiddlewares {
			return false
		}
	}

	return true
}

// createSQL returns the statement that creates the table. typeOf returns the type of a column.
func createSQL(cfg *endpoint, columns []inferredColumn, typeOf func(*inferredColumn) string) (string, error) {
	d := cfg.dialect()
	var definitions []string
	for i := range columns {
		definitions = append(definitions, strings.TrimSpace(d.quoteNames(columns[i].name)+" "+typeOf(&columns[i])))
	}

	if cfg.ExtraColumn != "" {
		definitions = append(definitions, d.quoteNames(cfg.ExtraColumn)+" "+kindJSON.typeIn(d))
	}

	if cfg.DeletedColumn != "" {
		definitions = append(definitions, d.quoteNames(cfg.DeletedColumn)+" boolean NOT NULL DEFAULT false")
	}

	if cfg.Key != nil {
		definitions = append(definitions, "PRIMARY KEY ("+d.quoteNames(cfg.Key...)+")")
	}

	if definitions == nil {
		return "", errors.New("no message of the first transaction has a field")
	}

	return "CREATE TABLE IF NOT EXISTS " + cfg.quotedTable() + " (" + strings.Join(definitions, ", ") + ")" + d.phrases().tableOptions, nil
}

func refuseCreate(err error) error {
	return connectors.Permanent(err, "create the table yourself, or correct the route")
}

// queueSQL returns the statement that creates a table for whole payloads, which an input reads as a queue.
func queueSQL(cfg *endpoint) string {
	return "CREATE TABLE IF NOT EXISTS " + cfg.quotedTable() + cfg.dialect().phrases().queueTable
}
