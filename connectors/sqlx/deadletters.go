package sqlx

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/message"
)

// deadLetterPlan describes how letters are written: with plan, or to target.
type deadLetterPlan struct {
	plan
	target *target
}

// prepareDeadLetters looks up the table of a dlq. With columns: auto or an insert_query,
// letters are written like messages. Otherwise each column with a known name gets its part
// of the letter.
func (s *sink) prepareDeadLetters(ctx context.Context, conn *pgx.Conn) (*deadLetterPlan, error) {
	var p deadLetterPlan
	var err error
	switch {
	case s.cfg.Columns == "auto":
		p.target, err = s.findTarget(ctx, conn)
	case s.cfg.InsertQuery != "":
		p.plan, err = s.planStatement(ctx, conn, s.cfg.statement(), s.cfg.BulkCopy)
	default:
		p.plan, err = s.planDeadLetters(ctx, conn)
	}

	if err != nil {
		return nil, err
	}

	return &p, nil
}

func (s *sink) planDeadLetters(ctx context.Context, conn *pgx.Conn) (plan, error) {
	op := "look at table " + s.cfg.quotedTable()
	table, err := readTable(ctx, conn, s.cfg.tableName())
	if errors.Is(err, errNoTable) && s.cfg.AutoCreateTable {
		return plan{}, &missingLetterTable{s.cfg.tableName()}
	}

	if errors.Is(err, errNoTable) {
		return plan{}, letterTableError(&s.output, err)
	}

	if err != nil {
		return plan{}, s.wrapError(op, err)
	}

	unique, err := table.isUnique(ctx, conn, []string{"id"})
	if err != nil {
		return plan{}, s.wrapError(op, err)
	}

	stmt, err := letterStatement(&s.output, table, unique)
	if err != nil {
		return plan{}, err
	}

	return s.planStatement(ctx, conn, stmt, false)
}

// letterColumns are the columns for parts of a letter, with the token of each.
var letterColumns = []struct{ name, token string }{
	{"id", "${message:id}"},
	{"route", "${metadata:mqb.dlq.route}"},
	{"partition", "${metadata:mqb.dlq.partition}"},
	{"ordinal", "${metadata:mqb.dlq.ordinal}"},
	{"place", "${metadata:mqb.dlq.place}"},
	{"error", "${metadata:mqb.dlq.error}"},
	{"payload", "${message:id}"},
	{"metadata", "${message:id}"},
}

// letterTableError refuses the table of a dlq, and shows one that would do.
func letterTableError(out *output, err error) error {
	return connectors.Permanent(fmt.Errorf("route %s: sqlx look at table %s: %w", out.spec.Name, out.cfg.quotedTable(), err),
		"create a table for dead letters: CREATE TABLE "+out.cfg.quotedTable()+out.dialect.phrases().letterTable)
}

// letterStatement returns the statement that gives each column with a known name its part of a letter.
func letterStatement(out *output, t *table, hasUniqueID bool) (*statement, error) {
	switch {
	case !hasUniqueID:
		return nil, letterTableError(out, errors.New("the column id with a unique index is missing; without it, dead letters may be stored twice"))
	case !t.hasColumn("payload"):
		return nil, letterTableError(out, errors.New("the column payload is missing"))
	}

	d := out.dialect
	var columns, tokens []string
	for _, c := range letterColumns {
		if t.hasColumn(c.name) {
			columns, tokens = append(columns, c.name), append(tokens, c.token)
		}
	}

	stmt, err := parseStatement("INSERT INTO "+t.name+" ("+d.quoteNames(columns...)+") VALUES ("+strings.Join(tokens, ", ")+")"+d.onConflict([]string{"id"}, nil), d)
	if err != nil {
		return nil, letterTableError(out, err)
	}

	stmt.letters = true
	for i, c := range columns {
		switch c {
		case "payload":
			stmt.tokens[i].Namespace = wholeNamespace
		case "metadata":
			stmt.tokens[i].Namespace = letterNamespace
		}
	}

	return stmt, nil
}

// appendMetadata appends all metadata of a message as a JSON object.
func appendMetadata(dst []byte, batch *message.Batch, i int) []byte {
	dst = append(dst, '{')
	for n := range batch.MetaLen(i) {
		if n > 0 {
			dst = append(dst, ',')
		}

		key, value := batch.MetaAt(i, n)
		dst = append(jsontext.AppendString(dst, replaceUnstorable(key)), ':')
		dst = jsontext.AppendString(dst, replaceUnstorable(value))
	}

	return append(dst, '}')
}

// replaceUnstorable replaces text that PostgreSQL can't store. A letter must not be lost
// because of its metadata.
func replaceUnstorable(v []byte) []byte {
	if checkText(v) == nil {
		return v
	}

	return bytes.ReplaceAll(bytes.ToValidUTF8(v, []byte("\uFFFD")), []byte{0}, []byte("\uFFFD"))
}
