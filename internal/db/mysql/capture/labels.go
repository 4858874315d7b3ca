package capture

import (
	"context"
	"fmt"
	"slices"
	"strings"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"

	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
)

// These queries assign a number to something with the type of a column, which makes it a label. They read no row.
const (
	labelOfMySQL = `WITH RECURSIVE mqb_label (n, v) AS (SELECT 0, t.%[2]s FROM (SELECT 1) one LEFT JOIN %[1]s t ON FALSE
		UNION ALL SELECT 1, %[3]d FROM mqb_label WHERE n = 0) SELECT v FROM mqb_label WHERE n = 1`
	labelOfMariaDB = "BEGIN NOT ATOMIC DECLARE v TYPE OF %s.%s DEFAULT %d; SELECT v; END"
)

// ReadLabels returns the labels of a column of the catalog, which shows emoji as ?. isExact is false if the server
// doesn't tell them, as before MySQL 8.0 and MariaDB 10.3.
func (s *Server) ReadLabels(ctx context.Context, table binlog.Name, column *binlog.Column) (labels []string, isExact bool, err error) {
	query := labelOfMySQL
	if s.IsMariaDB {
		query = labelOfMariaDB
	}

	labels = slices.Clone(column.Labels)
	for i, shown := range column.Labels {
		if !strings.Contains(shown, "?") {
			continue
		}

		number := uint64(i + 1)
		if column.Type == gomysql.MYSQL_TYPE_SET {
			number = 1 << i
		}

		const codeSyntax = 1064
		err := s.DB.QueryRowContext(ctx, fmt.Sprintf(query, QuoteTable(table), dial.QuoteName(column.Name), number)).Scan(&labels[i])
		if dial.Code(err) == codeSyntax || isDenied(err) || err == nil && maskEmoji(labels[i]) != shown {
			return column.Labels, false, nil
		} else if err != nil {
			return nil, false, err
		}
	}

	return labels, true, nil
}

// maskEmoji returns a label as information_schema shows it.
func maskEmoji(label string) string {
	return strings.Map(func(char rune) rune {
		if char > 0xFFFF {
			return '?'
		}

		return char
	}, label)
}
