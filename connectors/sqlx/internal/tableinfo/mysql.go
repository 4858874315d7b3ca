package tableinfo

import (
	"context"
	"database/sql"
	"fmt"
	"hash/fnv"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// MySQL is the Reader of MySQL and MariaDB.
type MySQL struct{}

// ReadTable implements Reader.
func (MySQL) ReadTable(ctx context.Context, conn *sql.Conn, name dialect.TableName) (*Table, error) {
	server := mysql.Catalog{DB: conn}
	found, err := server.Table(ctx, name.Schema, name.Table)
	if err != nil {
		return nil, err
	}

	listed, err := server.Find(ctx, name.Schema, name.Table)
	if err != nil {
		return nil, err
	}

	if listed.LacksTransactions {
		return nil, connectors.Permanent(fmt.Errorf("the engine %s has no transactions, so a crash would leave half of a batch", listed.Engine),
			"ALTER TABLE "+dialect.MySQL.QuoteTable(name)+" ENGINE = InnoDB")
	}

	// If the server doesn't show which columns are JSON, their checks still refuse other texts.
	if err := server.FindJSON(ctx, name.Schema, name.Table, found); mysql.IsLost(err) {
		return nil, err
	}

	return mysqlTable(name, found)
}

// ReadColumns implements Reader.
func (MySQL) ReadColumns(ctx context.Context, conn *sql.Conn, name dialect.TableName) (*Table, error) {
	found, err := mysql.Catalog{DB: conn}.Columns(ctx, name.Schema, name.Table)
	if err != nil {
		return nil, err
	}

	return mysqlTable(name, found)
}

func mysqlTable(name dialect.TableName, found *mysql.Table) (*Table, error) {
	digest := fnv.New64a()
	for _, c := range found.Columns {
		fmt.Fprintf(digest, "%q %q %q %t %t %t\n", c.Name, c.Native, c.Default.String, c.IsAutoIncrement, c.IsComputed, c.IsInvisible)
	}

	var keys []UniqueKey
	for _, index := range found.Indexes {
		if index.IsUnique {
			keys = append(keys, mysqlKey(found, index.Parts))
		}
	}

	return newLiteralTable(dialect.MySQL, name, lists.Map(found.Columns, MySQLColumn), keys, digest.Sum64())
}

// MySQLColumn returns what the encoders need to know of a column.
func MySQLColumn(c mysql.Column) Column {
	if mysql.BaseType(c.Native) == "set" {
		c.Labels = mysql.Labels(c.Native)
	}

	return Column{
		Name: c.Name, Type: ColumnType{Column: &c.Column}, IsRequired: !c.Nullable,
		NoDefault: isNoDefault(c.Default) && !c.IsAutoIncrement, isComputed: c.IsComputed, isInvisible: c.IsInvisible,
	}
}

func mysqlKey(table *mysql.Table, parts []mysql.KeyPart) UniqueKey {
	key := UniqueKey{Columns: make([]string, len(parts)), Covered: make([]string, len(parts))}
	for i, part := range parts {
		if part.Column < 0 {
			continue
		}

		column := &table.Columns[part.Column]
		key.Covered[i], key.Generated = column.Name, key.Generated || column.IsAutoIncrement
		if part.Prefix == 0 {
			key.Columns[i] = column.Name
		}
	}

	return key
}
