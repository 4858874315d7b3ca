package clickhousetarget

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// Scan implements db.Session. The values are JSON, except that strings may have any bytes.
func (s *session) Scan(ctx context.Context, table, from *db.Table, keys []db.Row, each func(db.Row) error) error {
	var columns []clickhouse.Column
	var names []string
	for _, column := range table.Columns {
		columns, names = append(columns, clickhouse.Column{Name: column.Name, Type: column.Native}), append(names, clickhouse.QuoteName(column.Name))
	}

	var callerErr, err error
	pass := func(row db.Row) error {
		callerErr = each(row)
		return callerErr
	}

	if keys == nil {
		err = s.selectRows(ctx, names, "FROM "+s.quoteTable(table.Name)+" FINAL", pass)
	} else {
		var l *layout
		if l, err = newLayout(from, table.Name, columns); err == nil {
			err = s.lookUp(ctx, l, names, keys, func(_ int, row db.Row) error { return pass(row) })
		}
	}

	if callerErr != nil {
		return callerErr
	}

	return wrapError("read table "+table.Name.String(), err)
}

// lookUp reads some columns of the rows that have the keys of other rows. each gets the index of the
// latter. The server matches them, since it may spell a key in another way than we do.
func (s *session) lookUp(ctx context.Context, l *layout, columns []string, keys []db.Row, each func(int, db.Row) error) error {
	const number = db.OwnPrefix + "number"
	var structure string
	for _, i := range l.from.Key {
		structure += clickhouse.QuoteName(l.columns[i].Name) + " " + l.columns[i].Native + ", "
	}

	key := keyNames(l.from)
	for next := 0; next < len(keys); {
		var encoded []byte
		for ; next < len(keys) && len(encoded) < statementBytes; next++ {
			var err error
			if encoded, err = s.encoder.appendKey(encoded, l, keys[next], next); err != nil {
				return err
			}
		}

		// A join alone would read the whole table. IN uses its index.
		wanted := rowsAsTable(structure+number+" UInt32", encoded)
		rows := fmt.Sprintf("FROM (SELECT * FROM %[1]s FINAL WHERE (%[2]s) IN (SELECT %[2]s FROM %[3]s)) AS stored ALL INNER JOIN %[3]s AS wanted USING (%[2]s)",
			s.quoteTable(l.name), key, wanted)
		err := s.selectRows(ctx, append([]string{number}, columns...), rows, func(row db.Row) error {
			index, err := strconv.Atoi(string(row[0]))
			if err != nil || index < 0 || index >= len(keys) {
				return fmt.Errorf("the server answers with the unknown key number %.20s", row[0])
			}

			return each(index, row[1:])
		})
		if err != nil {
			return err
		}
	}

	return nil
}

// selectRows streams the result of a query. rest begins with FROM. A row is valid during the call.
func (t *target) selectRows(ctx context.Context, columns []string, rest string, each func(db.Row) error) error {
	// A late error comes as a line of text, or as a row with one value. The extra column tells it from a row.
	answer, err := t.post(ctx, "SELECT "+strings.Join(columns, ", ")+", 0 "+rest+" FORMAT "+rowFormat, newSettings())
	if err != nil {
		return err
	}

	defer answer.Close()
	lines := bufio.NewScanner(answer)
	lines.Buffer(nil, math.MaxInt32)

	var row db.Row
	for lines.Scan() {
		if row = splitRow(row[:0], lines.Bytes()); len(row) != len(columns)+1 {
			return brokenAnswer(lines)
		}

		if err := each(row[:len(columns)]); err != nil {
			return err
		}
	}

	return lines.Err()
}

// brokenAnswer returns the error that the server has written in place of the remaining rows.
func brokenAnswer(lines *bufio.Scanner) error {
	for ok := true; ok; ok = lines.Scan() {
		if at := bytes.LastIndex(lines.Bytes(), []byte("Code: ")); at >= 0 {
			return &clickhouse.ServerError{Text: fmt.Sprintf("%.1000s", lines.Bytes()[at:])}
		}
	}

	return &clickhouse.ServerError{Text: "the server's answer is not complete"}
}

// splitRow appends the values of a line.
func splitRow(row db.Row, line []byte) db.Row {
	valid := line
	if !utf8.Valid(line) {
		// With ASCII in place of other bytes, the values are JSON and at the same places.
		valid = bytes.Clone(line)
		for i, b := range valid {
			if b >= utf8.RuneSelf {
				valid[i] = '?'
			}
		}
	}

	for values, ok := jsontext.NewElements(valid); ok && values.Next(); {
		if start, end := values.Span(); line[start] == 'n' {
			row = append(row, nil)
		} else {
			row = append(row, line[start:end:end])
		}
	}

	return row
}
