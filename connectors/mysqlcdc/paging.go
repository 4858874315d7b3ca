package mysqlcdc

import (
	"cmp"
	"context"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/connectors/changes"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// copiedTable is a table whose existing rows are read.
type copiedTable struct {
	capture.Ordered
	name   string         // quoted, with its schema
	bounds changes.Bounds // of the partition
}

// newCopiedTable orders the rows as the index does, or as position.isByColumns says.
func newCopiedTable(t *capture.Table, isByColumns bool) copiedTable {
	copied := copiedTable{Ordered: capture.Ordered{Table: t, Order: t.Key}, name: capture.QuoteTable(t.Name)}
	if isByColumns {
		copied.Order = lists.Map(slices.Sorted(slices.Values(t.KeyColumns())), func(column int) dial.KeyPart { return dial.KeyPart{Column: column} })
	}

	return copied
}

func (t copiedTable) nameAndKey() changes.Table {
	return changes.Table{Name: t.name, Key: lists.Map(t.Order, func(part dial.KeyPart) string { return t.Columns[part.Column].Name })}
}

// pageQuery reads the rows within the bounds that follow a key, or the first ones.
func (t copiedTable) pageQuery(last changes.RowKey, rows int) (string, error) {
	where, err := t.Between(t.bounds.Start(last), t.bounds.Until)
	if err != nil {
		return "", err
	}

	query := t.SortedQuery(t.Columns, where)
	if t.IsOnePage() {
		return query, nil
	}

	return query + " LIMIT " + strconv.Itoa(rows), nil
}

func parseNumber(text string) *big.Rat {
	number, _ := new(big.Rat).SetString(text)
	return number
}

// compareKeys compares two keys in the order of the copy.
func (s *server) compareKeys(ctx context.Context, t copiedTable, a, b changes.RowKey) (order int, err error) {
	for _, part := range t.Order {
		if order, err = s.compareValues(ctx, t, &t.Columns[part.Column], a, b); part.IsDescending {
			order = -order
		}

		if order != 0 || err != nil {
			break
		}
	}

	return order, err
}

func (s *server) compareValues(ctx context.Context, t copiedTable, column *capture.Column, a, b changes.RowKey) (order int, err error) {
	left, leftErr := t.Literal(column, a)
	right, rightErr := t.Literal(column, b)
	switch err := cmp.Or(leftErr, rightErr); {
	case err != nil:
		return 0, s.GapWithHint(err, remedy.CopyBroken(s.spec))
	case left == right, column.IsDate():
		return strings.Compare(left, right), nil
	case parseNumber(left) != nil && parseNumber(right) != nil:
		return parseNumber(left).Cmp(parseNumber(right)), nil
	}

	// Only the server knows the order of texts.
	err = s.conn.DB.QueryRowContext(ctx, fmt.Sprintf("SELECT (%[1]s > %[2]s) - (%[1]s < %[2]s)", left, right)).Scan(&order)
	return order, s.WrapError("compare a change with the copied rows", err)
}
