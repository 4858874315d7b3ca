package sqlx

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/tx"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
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

// encodePayloads converts the payloads of a transaction to rows. It creates the table if it
// is missing. After an error, the transaction is unchanged. The caller holds connLock.
func (w *writer) encodePayloads(ctx context.Context, txn *tx.Txn) error {
	target := w.target.Load()
	if target == nil {
		var err error
		if target, err = w.createTable(ctx, txn); err != nil {
			return err
		}

		if target == nil {
			txn.Truncate(0)
			return nil
		}

		w.target.Store(target)
	}

	return txn.EncodeMessages(w.newObjectEncoder(target))
}

// maxCreateTries is how often a missing table is created. Another partition may create it at
// the same time, and IF NOT EXISTS doesn't prevent that conflict.
const maxCreateTries = 5

// createTable returns the table, or nil if the transaction needs none (see waitsForRows).
func (w *writer) createTable(ctx context.Context, txn *tx.Txn) (*target, error) {
	op := "create table " + w.sink.cfg.table.quotedName()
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

		sql, err := w.createSQL(ctx, txn.Messages())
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

// createSQL returns the statement that creates a table for the messages. A domain, an enum or the type of
// an extension is replaced if this database lacks it.
func (w *writer) createSQL(ctx context.Context, messages *message.Batch) (string, error) {
	columns, err := inferColumns(w.sink.cfg, messages)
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
			if hasType[source.Native], err = dial.HasType(ctx, w.conn, source.Native); err != nil {
				return "", err
			}
		}

		if !hasType[source.Native] {
			source.Native = ""
		}
	}

	sql, err := createSQL(w.sink.cfg, columns, postgresTypeOf)
	if err != nil {
		return "", refuseCreate(err)
	}

	return sql, nil
}

func postgresTypeOf(column *inferredColumn) string {
	typ := dial.TypeOf(column.system, column.source)
	if column.system == message.SystemPostgres && column.source.Native == "" && !column.isKey {
		return cmp.Or(strings.Replace(typ, "jsonb", "json", 1), "text") // the domain may be one of json, whose text jsonb would change
	}

	return cmp.Or(typ, dialectPostgres.columnTypes()[column.kind])
}

// lostCreateRace reports whether another session created the table first.
func lostCreateRace(err error) bool {
	return slices.Contains([]string{"23505", "42P07", "42710"}, dial.Code(err))
}

// waitsForRows reports whether a transaction for a missing table only removes rows, and doesn't show the
// table's columns. Then it has nothing to do, and a later one creates the table.
func waitsForRows(cfg *Config, claim *connectors.Claim, txn *tx.Txn) bool {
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
func createSQL(cfg *Config, columns []inferredColumn, typeOf func(*inferredColumn) string) (string, error) {
	d := cfg.dialect()
	var definitions []string
	for i := range columns {
		definitions = append(definitions, strings.TrimSpace(d.quoteNames(columns[i].name)+" "+typeOf(&columns[i])))
	}

	if cfg.ExtraColumn != "" {
		definitions = append(definitions, d.quoteNames(cfg.ExtraColumn)+" "+d.columnTypes()[kindJSON])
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

	sql := "CREATE TABLE IF NOT EXISTS " + d.quoteTable(cfg.table) + " (" + strings.Join(definitions, ", ") + ")"
	if d == dialectMySQL {
		sql += " ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin" // "a" and "A" are two keys
	}

	return sql, nil
}

func refuseCreate(err error) error {
	return connectors.Permanent(err, "create the table yourself, or correct the route")
}

// queueSQL returns the statement that creates a queue (see queueSource).
func (d dialect) queueSQL(table tableName) string {
	columns := "id bigserial PRIMARY KEY, payload bytea NOT NULL, locked_until timestamptz"
	switch d {
	case dialectMySQL:
		columns = "id bigint AUTO_INCREMENT PRIMARY KEY, payload longblob NOT NULL, locked_until datetime"
	case dialectSQLite:
		columns = "id integer PRIMARY KEY AUTOINCREMENT, payload blob NOT NULL, locked_until text"
	}

	return "CREATE TABLE IF NOT EXISTS " + d.quoteTable(table) + " (" + columns + ")"
}
