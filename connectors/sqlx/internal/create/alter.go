package create

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
)

// Server is a connection to the database of a table.
type Server interface {
	// Exists reports whether a query finds a row.
	Exists(ctx context.Context, query string, args ...any) (bool, error)
	// describe returns a text that contains the comment of a table.
	describe(ctx context.Context, table *tableinfo.Table) (string, error)
	// typeOf returns the type to create for a column.
	typeOf(ctx context.Context, column *inferredColumn) (string, error)
	alterSQL(ctx context.Context, table *tableinfo.Table, alterations []alteration) ([]string, error)
}

// alteration is what happens to one column.
type alteration struct {
	quoted     string
	change     typeChange
	was, typ   string
	allowsNull bool
}

// Statements returns the SQL that alters the table. PostgreSQL and MySQL get one statement, and so at most one rewrite.
func (p *Plan) Statements(ctx context.Context, server Server) ([]string, error) {
	inferred := findColumns(p.Config, p.Messages, p)

	var alterations []alteration
	for c, column := range p.columns {
		if column.change == unchanged && !column.allowsNull {
			continue
		}

		next := alteration{quoted: p.Config.Dialect().QuoteNames(column.Name), change: column.change, allowsNull: column.allowsNull}
		if column.change != isNew {
			next.was = p.Table.Columns[c].Type.Column.Native
		}

		var err error
		if next.typ, err = p.chooseType(ctx, server, &column, inferred); err != nil {
			return nil, err
		}

		alterations = append(alterations, next)
	}

	return server.alterSQL(ctx, p.Table, alterations)
}

func (p *Plan) chooseType(ctx context.Context, server Server, column *plannedColumn, inferred []*inferredColumn) (_ string, err error) {
	isText := column.change == becomesText
	switch column.change {
	case unchanged, widened:
		return column.Type.Column.Native, nil
	case settled: // another writer may have filled the placeholder
		if isText, err = server.Exists(ctx, "SELECT 1 FROM "+p.Table.Name+" WHERE "+p.Config.Dialect().QuoteNames(column.Name)+" IS NOT NULL"); err != nil {
			return "", err
		}
	}

	chosen := &inferredColumn{name: column.Name, kind: kindText, isKey: column.Type.Field.IsKey}
	if at := slices.IndexFunc(inferred, func(found *inferredColumn) bool { return found.name == column.Name }); at >= 0 && !isText {
		chosen = inferred[at]
		chosen.settleType(p)
	}

	return server.typeOf(ctx, chosen)
}
