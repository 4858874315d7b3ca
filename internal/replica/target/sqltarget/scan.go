package sqltarget

import (
	"context"
	"encoding/hex"
	"fmt"
	"math"
	"strconv"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// SpellingOf returns how Scan spells the values of a type.
func SpellingOf(typ message.Type) message.Spelling {
	if typ == message.TypeBytes || typ == message.TypeBits {
		return message.SpellingHex
	}

	return message.SpellingPlain
}

// HasRows implements db.Session.
func (s *Session) HasRows(ctx context.Context, name db.Name) (bool, error) {
	hasRows, err := s.HasRowWith(ctx, name, "1")
	return hasRows, s.Wrap(err, "read table", name)
}

// HasRowWith reports whether a row of a table meets a condition.
func (s *Session) HasRowWith(ctx context.Context, name db.Name, condition string) (bool, error) {
	rows, err := s.db.Query(ctx, name, "SELECT 1 FROM "+s.QuotePlaced(name)+" WHERE "+condition+" LIMIT 1")
	if err != nil {
		return false, err
	}
	defer rows.Close()

	return rows.Next(), rows.Err()
}

// Scan implements db.Session. Its rows are spelled as JSON.
func (s *Session) Scan(ctx context.Context, described, from *db.Table, keys []db.Row, each func(db.Row) error) error {
	query := "SELECT " + JoinEach(described.Columns, ", ", s.selectColumn) + " FROM " + s.QuotePlaced(described.Name)
	scan := func(query string) error { return s.scanRows(ctx, described, query, each) }
	if keys == nil {
		return scan(query)
	}

	p, err := s.planLookups(ctx, from, described.Name)
	if err != nil {
		return s.Wrap(err, "read table", described.Name)
	}

	return s.writer.forKeys(ctx, p, keys, query+" WHERE ", scan)
}

// planLookups returns a plan that has only the columns of the key.
func (s *Session) planLookups(ctx context.Context, from *db.Table, name db.Name) (*Plan, error) {
	existing, err := s.DescribeExisting(ctx, name)
	if err != nil {
		return nil, err
	}

	p := &Plan{From: from, Table: existing, To: make([]*Column, len(from.Columns))}
	for _, i := range from.Key {
		if p.To[i] = existing.Find(from.Columns[i].Name); p.To[i] == nil {
			return nil, MissingColumnError(from.Columns[i].Name)
		}
	}

	return p, nil
}

// MissingColumnError says that the target lacks a column.
func MissingColumnError(name string) error {
	return fault.Permanent(fmt.Errorf("the target has no column %s", name), "add it, or leave it out of the sync")
}

func (s *Session) selectColumn(column db.Column) string {
	switch {
	case !s.isMySQL(): // the driver parses texts in columns that are declared as times, but not in expressions
		return "+" + s.QuoteName(column.Name)
	case column.Type == message.TypeFloat: // the text of a float has only six digits
		return s.QuoteName(column.Name) + " + 0e0"
	}

	return s.QuoteName(column.Name)
}

func (s *Session) scanRows(ctx context.Context, described *db.Table, query string, each func(db.Row) error) error {
	rows, err := s.db.Query(ctx, described.Name, query)
	if err != nil {
		return s.Wrap(err, "read table", described.Name)
	}
	defer rows.Close()

	row := make(db.Row, len(described.Columns))
	targets := make([]any, len(row))
	for i := range targets {
		targets[i] = &cell{column: &described.Columns[i].Column, value: &row[i]}
	}

	for rows.Next() {
		if err := rows.Scan(targets...); err != nil {
			return s.Wrap(err, "read table", described.Name)
		}

		if err := each(row); err != nil {
			return err
		}
	}

	return s.Wrap(rows.Err(), "read table", described.Name)
}

// cell spells the values of a column as JSON. In SQLite, a value may have another type than its column.
type cell struct {
	column        *message.Column
	value         *[]byte
	spelled, text []byte
}

// Scan implements sql.Scanner.
func (c *cell) Scan(value any) error {
	dst := c.spelled[:0]
	switch value := value.(type) {
	case nil:
		*c.value = nil
		return nil
	case int64:
		dst = strconv.AppendInt(dst, value, 10)
	case uint64:
		dst = strconv.AppendUint(dst, value, 10)
	case float64:
		dst = c.appendFloat(dst, value)
	case string:
		c.text = append(c.text[:0], value...)
		dst = c.appendText(dst, c.text)
	case []byte:
		dst = c.appendText(dst, value)
	default:
		return fmt.Errorf("unexpected value of type %T", value)
	}

	c.spelled, *c.value = dst, dst
	return nil
}

func (c *cell) appendFloat(dst []byte, number float64) []byte {
	switch {
	case math.IsInf(number, 1):
		return append(dst, `"Infinity"`...)
	case math.IsInf(number, -1):
		return append(dst, `"-Infinity"`...)
	case c.column.Size == 32:
		return strconv.AppendFloat(dst, number, 'g', -1, 32)
	}

	return strconv.AppendFloat(dst, number, 'g', -1, 64)
}

func (c *cell) appendText(dst, text []byte) []byte {
	switch {
	case c.column.Spelling == message.SpellingHex:
		return append(hex.AppendEncode(append(dst, '"'), text), '"')
	case c.column.Type == message.TypeJSON && jsontext.Valid(text):
		return append(dst, text[jsontext.SkipSpace(text, 0):]...)
	case c.column.Type == message.TypeInt:
		if longer, isNumber := jsontext.AppendHugeUint(dst, text); isNumber {
			return longer
		}
	}

	return jsontext.AppendString(dst, text)
}
