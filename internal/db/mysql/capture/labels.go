package capture

import (
	"context"
	"slices"
	"strings"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"

	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
)

// ReadLabels returns the labels of a column of the catalog, which shows emoji as ?. isExact is false if the server
// doesn't tell them, as before MySQL 8.0 and MariaDB 10.3.
func (s *Server) ReadLabels(ctx context.Context, table binlog.Name, column *binlog.Column) (labels []string, isExact bool, err error) {
	labels = slices.Clone(column.Labels)
	for i, shown := range column.Labels {
		if !strings.Contains(shown, "?") {
			continue
		}

		const codeSyntax = 1064
		query := dial.LabelQuery(s.IsMariaDB, QuoteTable(table), column.Name, i, column.Type == gomysql.MYSQL_TYPE_SET)
		err := s.DB.QueryRowContext(ctx, query).Scan(&labels[i])
		if dial.Code(err) == codeSyntax || IsDenied(err) || err == nil && MaskEmoji(labels[i]) != shown {
			return column.Labels, false, nil
		} else if err != nil {
			return nil, false, err
		}
	}

	return labels, true, nil
}

// MaskEmoji returns a label as information_schema shows it.
func MaskEmoji(label string) string {
	return strings.Map(func(char rune) rune {
		if char > 0xFFFF {
			return '?'
		}

		return char
	}, label)
}
