package mysqltarget

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
	"github.com/mqbridge/mqb/message"
)

const (
	// maxKeyBytes is the size of the largest entry of an index.
	maxKeyBytes = 3072
	// maxFixedBytes is the size of the largest decimal, which also covers times and the like.
	maxFixedBytes = 30
	// maxPrefix is how much of a long text an index gets.
	maxPrefix = 255
)

// exactCollations tell all texts apart. utf8mb4_bin ignores spaces at the end.
var exactCollations = []string{"utf8mb4_nopad_bin", "utf8mb4_0900_bin"}

// mysqlServer has what decides about the types of created tables.
type mysqlServer struct {
	isMariaDB bool
	maxPacket int
	// foldsNames means that the letter case of a table's name doesn't matter.
	foldsNames bool
	// requiresKey means that the server refuses tables without a primary key.
	requiresKey    bool
	collations     map[string]bool
	exactCollation string
}

func describeServer(ctx context.Context, conn *sql.Conn) (server mysqlServer, err error) {
	err = conn.QueryRowContext(ctx, "SELECT VERSION() LIKE '%MariaDB%', @@max_allowed_packet, @@lower_case_table_names != 0").Scan(&server.isMariaDB, &server.maxPacket, &server.foldsNames)
	if err != nil {
		return server, err
	}

	var name, value string
	err = sqlrows.Query(ctx, conn, "SHOW VARIABLES WHERE variable_name IN ('sql_require_primary_key', 'innodb_force_primary_key')").
		Each([]any{&name, &value}, func() { server.requiresKey = server.requiresKey || value == "ON" })
	if err != nil {
		return server, err
	}

	server.collations = map[string]bool{}
	err = sqlrows.Query(ctx, conn, "SELECT collation_name FROM information_schema.collations").Each([]any{&name}, func() { server.collations[name] = true })

	server.exactCollation = "utf8mb4_bin"
	if i := slices.IndexFunc(exactCollations, func(name string) bool { return server.collations[name] }); i >= 0 {
		server.exactCollation = exactCollations[i]
	}

	return server, err
}

// knows reports whether the server has the collation of a column of MySQL.
func (m *mysqlServer) knows(details string) bool {
	_, collation := sqltarget.SplitDetails(details)
	_, written, _ := strings.Cut(details, " COLLATE ")

	// MariaDB lists the collations of newer Unicode versions once, without a character set.
	_, shared, _ := strings.Cut(collation, "_")
	return m.collations[collation] || m.collations[written] || strings.HasPrefix(shared, "uca") && m.collations[shared]
}

// mysqlType is the type of a column that is created.
type mysqlType struct {
	message.Column
	// details are the character set and the collation, if the type has them.
	details string
}

func (t mysqlType) String() string { return strings.TrimSpace(t.Native + " " + t.details) }

// typeOfColumn returns the type that creates a column like one of the target.
func typeOfColumn(like db.Column) mysqlType {
	if like.Type == message.TypeJSON {
		like.Native, like.Details = "json", ""
	}

	return mysqlType{Column: like.Column, details: like.Details}
}

// describeType describes a type as the server would.
func describeType(native, details string) mysqlType {
	if native == "boolean" {
		native = "tinyint(1)"
	}

	typ := mysqlType{Column: mysql.DescribeColumn("", native)}
	if mysql.BaseType(native) == "set" {
		typ.Labels = mysql.Labels(native)
	}

	if typ.Type == message.TypeText || typ.Type == message.TypeEnum {
		typ.details = details
	}

	return typ
}

// detailsOf returns the character set and the collation to create for a text.
func (m *mysqlServer) detailsOf(from *db.Table, i int) string {
	if from.System == message.SystemMySQL && m.knows(from.Columns[i].Details) {
		return from.Columns[i].Details
	}

	return "CHARACTER SET utf8mb4 COLLATE " + m.exactCollation
}

// closestType returns the type for a column, whatever the limits of its table.
func (m *mysqlServer) closestType(from *db.Table, i int) mysqlType {
	source, details := from.Columns[i].Column, m.detailsOf(from, i)

	const maxScale = 30 // MariaDB has more
	switch base := mysql.BaseType(source.Native); {
	case from.System != message.SystemMySQL:
	case source.Type == message.TypeJSON && m.isMariaDB:
		source.Native = "json"
	case base == "geomcollection":
		source.Native = "geometrycollection"
	case base == "vector", !m.isMariaDB && (base == "uuid" || base == "inet4" || base == "inet6" || source.Scale > maxScale):
		source.Native = ""
	}

	return describeType(cmp.Or(mysql.TypeOf(from.System, source), "longtext"), details)
}

// isFlexible reports whether a type is a text or bytes, of which an index may have only a part.
func isFlexible(column *message.Column) bool {
	return column.Type == message.TypeText && column.Labels == nil || column.Type == message.TypeBytes || column.Type == message.TypeJSON
}

// unitBytes returns the bytes that an index needs for each unit of a flexible type's size.
func (t mysqlType) unitBytes() int {
	switch charset, _ := sqltarget.SplitDetails(t.details); {
	case t.Type == message.TypeBytes, charset == "ascii", strings.HasPrefix(charset, "latin"):
		return 1
	case charset == "utf8mb3":
		return 3
	}

	return 4
}

// indexBytes returns the bytes that an index needs for whole values. That is too much for a type without a size.
func (t mysqlType) indexBytes() int {
	switch {
	case t.Type == message.TypeInt:
		return t.Size / 8
	case !isFlexible(&t.Column):
		return maxFixedBytes
	case t.Size == 0:
		return maxKeyBytes + 1
	}

	return t.Size * t.unitBytes()
}

// shareIndex returns for each column of an index the size to which it must be cut, or 0 if it fits. Short
// columns get what they need, and the others share the rest.
func shareIndex(types []mysqlType) (sizes []int) {
	var flexible []int
	left := maxKeyBytes
	for i, typ := range types {
		if isFlexible(&typ.Column) {
			flexible = append(flexible, i)
		} else {
			left -= typ.indexBytes()
		}
	}

	sizes = make([]int, len(types))
	slices.SortStableFunc(flexible, func(a, b int) int { return cmp.Compare(types[a].indexBytes(), types[b].indexBytes()) })
	for done, i := range flexible {
		share := left / (len(flexible) - done)
		if types[i].indexBytes() > share {
			sizes[i] = share / types[i].unitBytes()
		}

		left -= min(share, types[i].indexBytes())
	}

	return sizes
}

// typeOf returns the type to create for a column. isNarrow avoids varchar and varbinary outside the key, since a
// row has only 64 KB for them.
func (m *mysqlServer) typeOf(from *db.Table, i int, isNarrow bool) mysqlType {
	typ := m.closestType(from, i)
	position := slices.Index(from.Key, i)
	if position < 0 {
		switch {
		case !isNarrow || !isFlexible(&typ.Column) || typ.Size == 0:
			return typ
		case typ.Type == message.TypeBytes:
			return describeType("longblob", "")
		}

		return describeType("longtext", typ.details)
	}

	var key []mysqlType
	for _, k := range from.Key {
		key = append(key, m.closestType(from, k))
	}

	switch size := shareIndex(key)[position]; {
	case size == 0:
		return typ
	case typ.Type == message.TypeBytes:
		return describeType(fmt.Sprintf("varbinary(%d)", size), "")
	default:
		return describeType(fmt.Sprintf("varchar(%d)", size), cmp.Or(typ.details, "CHARACTER SET utf8mb4 COLLATE "+m.exactCollation))
	}
}

// Holds accepts the types for a wide and a narrow table. A column of the key may be longer than its present share.
func (s *session) Holds(from *db.Table, i int, existing *db.Column) bool {
	wanted := s.server.typeOf(from, i, false)
	if from.System == s.System && wanted.details != "" && existing.Details != "" {
		_, wantedCollation := sqltarget.SplitDetails(wanted.details)
		if _, collation := sqltarget.SplitDetails(existing.Details); collation != wantedCollation {
			return false
		}
	}

	if slices.Contains(from.Key, i) && wanted.Native != s.server.closestType(from, i).Native {
		return existing.Type == wanted.Type && !existing.Padded && existing.Size >= wanted.Size
	}

	return isSameType(&existing.Column, &wanted.Column) || isSameType(&existing.Column, new(s.server.typeOf(from, i, true).Column))
}

// isSameType ignores what servers write differently, such as the 11 of int(11).
func isSameType(a, b *message.Column) bool {
	if a.Type == message.TypeJSON && b.Type == message.TypeJSON {
		return true
	}

	return mysql.BaseType(a.Native) == mysql.BaseType(b.Native) && a.Size == b.Size && a.Scale == b.Scale && a.Unsigned == b.Unsigned &&
		slices.Equal(mysql.Labels(a.Native), mysql.Labels(b.Native))
}
