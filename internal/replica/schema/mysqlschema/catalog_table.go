package mysqlschema

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/db/sqltext"
)

// table is the definition of a table. Its primary key is the index mysql.PrimaryKey.
type table struct {
	binlog.Definition
	// collation belongs to the table, and collations to its columns. The texts may leave them out.
	collation  string
	collations map[string]string
	// unsure has the columns whose labels or default may have emoji where the text has ?.
	unsure []string
}

func (t *table) items(kind binlog.ItemKind) []binlog.Item {
	return slices.DeleteFunc(slices.Clone(t.Items), func(item binlog.Item) bool { return item.Kind != kind })
}

func parseTable(create, database string) *table {
	t := &table{Definition: binlog.ParseDefinition(create, database), collations: map[string]string{}}
	t.Items = slices.DeleteFunc(t.Items, func(item binlog.Item) bool {
		return isOwnName(item.Name) || slices.ContainsFunc(item.Uses, isOwnName)
	})

	for i := range t.Items {
		if item := &t.Items[i]; strings.HasPrefix(item.Text, "PRIMARY KEY") {
			item.Kind, item.Name = binlog.ItemIndex, mysql.PrimaryKey
		} else if item.Kind == binlog.ItemOther {
			item.Name = item.Text
		}
	}

	return t
}

func isOwnName(name string) bool { return strings.HasPrefix(name, db.OwnPrefix) }

func (s *side) readTable(ctx context.Context, o *object) error {
	t := parseTable(o.create, o.Schema)
	o.definition, t.collation = t, modernName(o.defaultCollation)

	var name, collation string
	err := sqlrows.Query(ctx, s.conn, `SELECT column_name, collation_name FROM information_schema.columns
		WHERE table_schema = ? AND table_name = ? AND collation_name IS NOT NULL`, o.Schema, o.Table).
		Each([]any{&name, &collation}, func() { t.collations[name] = modernName(collation) })

	for i := 0; err == nil && i < len(t.Items); i++ {
		if column := &t.Items[i]; column.Kind == binlog.ItemColumn && strings.HasPrefix(t.collations[column.Name], "utf8mb4") {
			err = s.restoreEmoji(ctx, o, column)
		}
	}

	return err
}

// restoreEmoji asks for the labels and the default of a column if they have a ?, which is how SHOW CREATE shows emoji.
func (s *side) restoreEmoji(ctx context.Context, o *object, column *binlog.Item) error {
	words := binlog.SplitWords(column.Text, "")
	labelsEnd := slices.IndexFunc(words, func(word binlog.Word) bool { return word.Is(")") })
	for i, word := range slices.Backward(words) {
		var query string
		switch {
		case word.Quote != '\'' || !strings.Contains(word.Text, "?"):
			continue
		case i < labelsEnd && words[1].Is("enum", "set"):
			query = mysql.LabelQuery(s.isMariaDB, mysql.QuoteTable(o.Schema, o.Table), column.Name, (i-3)/2, words[1].Is("set"))
		case words[i-1].Is("DEFAULT") && s.isMariaDB: // MySQL uses hexadecimal. This is NULL for a NOT NULL column of an empty table.
			query = fmt.Sprintf("SELECT DEFAULT(t.%s) FROM (SELECT 1) one LEFT JOIN %s t ON TRUE LIMIT 1", mysql.QuoteName(column.Name), mysql.QuoteTable(o.Schema, o.Table))
		default:
			continue
		}

		var exact sql.NullString
		if err := s.conn.QueryRowContext(ctx, query).Scan(&exact); err != nil && !isHidden(err) {
			return err
		}

		// MySQL 8.0 answers with the number of a label.
		if strings.Trim(exact.String, "0123456789") == "" {
			o.definition.unsure = append(o.definition.unsure, column.Name)
		} else if strings.ContainsFunc(exact.String, func(char rune) bool { return char > 0xFFFF }) {
			column.Text = column.Text[:word.Start] + sqltext.MySQL.QuoteText(exact.String) + column.Text[word.End:]
		}
	}

	return nil
}
