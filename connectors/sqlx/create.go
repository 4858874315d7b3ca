package sqlx

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/tx"
	dial "github.com/mqbridge/mqb/internal/dial/postgres"
	"github.com/mqbridge/mqb/message"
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

		w.target.Store(target)
	}

	return txn.EncodeMessages(w.newObjectEncoder(target))
}

// maxCreateTries is how often a missing table is created. Another partition may create it at
// the same time, and IF NOT EXISTS doesn't prevent that conflict.
const maxCreateTries = 5

func (w *writer) createTable(ctx context.Context, txn *tx.Txn) (*target, error) {
	op := "create table " + w.sink.cfg.table.quotedName()
	sql, err := createSQL(w.sink.cfg, inferColumns(txn, dialectPostgres))
	if err != nil {
		return nil, w.wrapError(op, connectors.Permanent(err, "create the table yourself, or correct the route"))
	}

	for try := 1; ; try++ {
		target, err := w.sink.findTarget(ctx, w.conn, w.name)
		if err != nil {
			return nil, err
		}

		if target != nil {
			if err := target.prepareStage(ctx, w.conn); err != nil {
				return nil, w.wrapError(op, err)
			}

			return target, nil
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

// lostCreateRace reports whether another session created the table first.
func lostCreateRace(err error) bool {
	return slices.Contains([]string{"23505", "42P07", "42710"}, dial.Code(err))
}

// inferredColumn is a field of the first messages, with the type of its values.
type inferredColumn struct {
	name string
	kind inferredKind
}

type inferredKind uint8

const (
	kindNull inferredKind = iota
	kindBoolean
	kindBigint
	kindNumeric // whole numbers beyond bigint
	kindDouble
	kindJSON
	kindText
)

// maxNameBytes is the longest name that the server doesn't truncate. maxCreatedColumns limits
// created tables; the server's limit is 1600.
const maxNameBytes, maxCreatedColumns = 63, 1000

// systemColumns are columns that every table has.
var systemColumns = []string{"tableoid", "ctid", "xmin", "cmin", "xmax", "cmax"}

// inferColumns returns the fields of unencoded payloads, in the order of their first use, and
// their types. Strings become text even if they look like dates, since later ones may not.
func inferColumns(txn *tx.Txn, d dialect) []inferredColumn {
	var fields []inferredColumn
	index := map[string]int{}
	for i := range txn.Rows() {
		gjson.ParseBytes(txn.Encoded(i, i+1)).ForEach(func(key, value gjson.Result) bool {
			name := key.Str
			if d != dialectPostgres {
				name = strings.ToLower(name) // "id" and "ID" would be one column
			}

			at, ok := index[name]
			if !ok {
				if name == "" || len(name) > maxNameBytes || strings.IndexByte(name, 0) >= 0 || d == dialectPostgres && slices.Contains(systemColumns, name) || len(fields) == maxCreatedColumns {
					return true
				}

				at = len(fields)
				index[name] = at
				fields = append(fields, inferredColumn{name: strings.Clone(key.Str)})
			}

			fields[at].kind = fields[at].kind.commonKind(kindOf(value))
			return true
		})
	}

	return fields
}

func kindOf(v gjson.Result) inferredKind {
	switch v.Type {
	case gjson.Null:
		return kindNull
	case gjson.True, gjson.False:
		return kindBoolean
	case gjson.JSON:
		return kindJSON
	case gjson.Number:
		if strings.ContainsAny(v.Raw, ".eE") {
			return kindDouble
		}

		if _, err := strconv.ParseInt(v.Raw, 10, 64); err != nil {
			return kindNumeric
		}

		return kindBigint
	}

	return kindText
}

// commonKind returns the kind that can hold values of both.
func (k inferredKind) commonKind(o inferredKind) inferredKind {
	number := func(k inferredKind) bool { return k == kindBigint || k == kindNumeric || k == kindDouble }
	switch {
	case k == o || o == kindNull:
		return k
	case k == kindNull:
		return o
	case number(k) && number(o):
		return max(k, o)
	}

	return kindText
}

// createSQL returns the statement that creates the table. The key columns come first.
func createSQL(cfg *Config, fields []inferredColumn) (string, error) {
	d := cfg.dialect()
	types := d.columnTypes()
	var columns []string
	for _, k := range cfg.Key {
		i := slices.IndexFunc(fields, func(field inferredColumn) bool { return field.name == k })
		if i < 0 {
			return "", fmt.Errorf("no message of the first transaction has the field %q of the key", k)
		}

		typ := types[fields[i].kind]
		if typ == "longtext" {
			typ = "varchar(255)" // an index of MySQL needs a limit
		}

		columns = append(columns, d.quoteNames(k)+" "+typ)
	}

	for _, field := range fields {
		if !slices.Contains(cfg.Key, field.name) && field.name != cfg.ExtraColumn {
			columns = append(columns, d.quoteNames(field.name)+" "+types[field.kind])
		}
	}

	if cfg.ExtraColumn != "" {
		columns = append(columns, d.quoteNames(cfg.ExtraColumn)+" "+types[kindJSON])
	}

	if cfg.Key != nil {
		columns = append(columns, "PRIMARY KEY ("+d.quoteNames(cfg.Key...)+")")
	}

	if columns == nil {
		return "", errors.New("no message of the first transaction has a field")
	}

	sql := "CREATE TABLE IF NOT EXISTS " + d.quoteTable(cfg.table) + " (" + strings.Join(columns, ", ") + ")"
	if d == dialectMySQL {
		sql += " ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin" // "a" and "A" are two keys
	}

	return sql, nil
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
