//go:build servers

package rows_test

import (
	"database/sql"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/harness"
)

var (
	mysqlSystem = newMySQLSystem("MySQL", mysql, func(t *testing.T) *harness.MySQLAccess { return &harness.MySQL(t).MySQLAccess },
		newType("json", edgeJSON...).with(nil, "18446744073709551615", "1e300").with(nulCharacter, `"\u0000"`),
		newType("vector(2)", "[0.1, -3e38]").as("STRING_TO_VECTOR('%s')"),
	)
	mariaDBSystem = newMySQLSystem("MariaDB", mariaDB, func(t *testing.T) *harness.MySQLAccess { return &harness.MariaDB(t).MySQLAccess },
		newType("json", edgeJSON...),
		newType("uuid", edgeUUIDs...).or(randomUUID).key().into("UUID"),
		newType("inet4", "0.0.0.0", "10.0.0.0", "9.0.0.1", "255.255.255.255").key(),
		newType("inet6", "::", "::1", "2001:db8::", "::ffff:1.2.3.4").key(),
	)
)

func newMySQLSystem(name string, p product, start func(*testing.T) *harness.MySQLAccess, ownTypes ...*columnType) *system {
	return &system{
		name: name, product: p, types: slices.Concat(mysqlTypes, ownTypes), numberType: newType("int").into("Int32"), largeType: newType("mediumtext"), longestKey: 3,
		changeInput: "mysql_cdc", cursorInput: "sqlx",
		connect: connectOnce(func(t *testing.T) *databases { return connectMySQL(t, start(t), p) }),
	}
}

var mysqlTypes = []*columnType{
	newType("boolean", "0", "1", "2", "-1").key().into("Int8"),
	integerType("tinyint", 8, true),
	integerType("tinyint unsigned", 8, false),
	integerType("smallint", 16, true),
	integerType("smallint unsigned", 16, false),
	integerType("mediumint", 24, true),
	integerType("mediumint unsigned", 24, false),
	integerType("int", 32, true),
	integerType("int unsigned", 32, false),
	integerType("int(6) zerofill", 32, false),
	integerType("bigint", 64, true),
	integerType("bigint unsigned", 64, false),
	newType("decimal(12,2)", "0", "1.50", "-0.01", "9999999999.99").or(randomDecimal(10, 2)).key().into("Decimal(12, 2)"),
	newType("decimal(20,0) unsigned", "0", "99999999999999999999", "99999999999999999998", "9007199254740993").key().into("Decimal(20, 0)"),
	newType("decimal(65,30)", "0", "-0.000000000000000000000000000001", "1.5").with(manyDigits, strings.Repeat("9", 35)+"."+strings.Repeat("9", 30)).
		or(randomDecimal(3, 30)).key().into("Decimal(65, 30)"),
	newType("float", edgeFloats32...).or(randomFloat(32)).key().into("Float32"),
	newType("float(7,3)", "0", "0.1", "-9999.999").key().into("Float32"),
	newType("double", edgeFloats64...).or(randomFloat(64)).key().into("Float64"),
	newType("bit(1)", "0", "1").as("b'%s'").key(),
	newType("bit(10)", "0", "101", "1111111111", "110001").as("b'%s'").key(),
	newType("bit(64)", "0", "1", strings.Repeat("1", 64), "1"+strings.Repeat("0", 63)).as("b'%s'").key(),
	newType("char(5)", "", "a", "A", " a", "ééééé").or(randomText(5)).key(),
	newType("char(100)", "", "a", strings.Repeat("😀", 100)),
	newType("varchar(20)", edgeTexts...).with(nulCharacter, "a\x00b").or(randomText(20)).key(),
	newType("varchar(20) COLLATE utf8mb4_bin", edgeTexts...).or(randomText(20)).key(),
	newType("varchar(20) CHARACTER SET latin1", "", "a", "A", "é", "ä", "z", "€", "Ã©", "\u0081").key(),
	newType("varchar(20) CHARACTER SET utf16", "", "a", "é", "😀", "\ufeffa").key(),
	newType("varchar(20) CHARACTER SET sjis", "", "a", "日本語", "ソ表").key(),
	newType("tinytext", "", "a", strings.Repeat("é", 127)),
	newType("text", edgeTexts...).with(nulCharacter, "\x00").or(randomText(30)).prefixKey(),
	newType("longtext", edgeTexts...),
	newType("binary(4)", "", "00", "61", "6120", "20202020", "deadbeef", "000000ff").as("x'%s'").or(randomHex(0, 4)).key(),
	newType("varbinary(20)", edgeBytes...).as("x'%s'").or(randomHex(0, 20)).key(),
	newType("tinyblob", edgeBytes...).as("x'%s'"),
	newType("blob", edgeBytes...).as("x'%s'").or(randomHex(0, 20)).prefixKey(),
	newType("longblob", edgeBytes...).as("x'%s'"),
	newType("enum('z','a','2','1','it''s','é,\\\\','')", "z", "a", "2", "1", "it's", `é,\`, "").key(),
	newType("set('z','a','1','é')", "", "z", "a", "z,a", "1", "z,a,1,é").key(),
	newType("year", "0000", "1901", "2024", "2155").key().into("UInt16"),
	newType("date", edgeDates...).with(distantYear, "0001-01-01", "1582-10-10", "9999-12-31").with(zeroDate, "0000-00-00", "2024-00-00").
		or(randomMoment(time.DateOnly)).key().into("Date32"),
	newType("time", "00:00:00", "-00:00:01", "23:59:59", "838:59:59", "-838:59:59", "100:00:00").key(),
	newType("time(2)", "00:00:00", "-00:00:00.01", "-01:00:00.5", "12:00:00.99").key(),
	newType("time(6)", "00:00:00", "-00:00:00.000001", "-838:59:58.999999", "12:00:00.5").or(randomMoment("15:04:05.000")).key(),
	newType("datetime", edgeSeconds...).with(distantYear, "1000-01-01 00:00:00", "9999-12-31 23:59:59").with(zeroDate, "0000-00-00 00:00:00").
		or(randomMoment(time.DateTime)).key().into("DateTime64(0, 'UTC')"),
	newType("datetime(6)", edgeMoments...).with(microseconds, "2024-01-31 12:00:00.000001").with(zeroDate, "2024-01-00 12:00:00.5").
		or(randomMoment(milliseconds)).key().into("DateTime64(6, 'UTC')"),
	newType("timestamp", edgeSeconds...).with(zeroDate, "0000-00-00 00:00:00").or(randomMoment(time.DateTime)).key().into("DateTime('Asia/Tokyo')"),
	newType("timestamp(6)", edgeSeconds...).with(microseconds, "2038-01-19 03:14:07.999999").or(randomMoment(milliseconds)).key().into("DateTime64(6, 'Asia/Tokyo')"),
	newType("point", "POINT(0.1 -2)").as("ST_GeomFromText('%s')"),
	newType("geometry", "'LINESTRING(0 0, 1 1)'", "'POINT(1 2)', 3857").as("ST_GeomFromText(%s)"),
}

// mysqlDatabase implements dialect.
type mysqlDatabase struct {
	sqlxDatabase
	// changesURL has a user who may read the binary log.
	changesURL string
}

func connectMySQL(t *testing.T, server *harness.MySQLAccess, p product) *databases {
	// The time zone must not change any value.
	harness.MariaDBExec(t, server.Connect(t, "mysql"), "SET GLOBAL time_zone = '+05:45'")
	if p == mysql {
		// Only this server logs the names of columns. Like MariaDB by default, it takes dates such as 0000-00-00.
		// TestValuesArriveInMySQLExactlyOrAreRefused pins what its default mode does with them.
		harness.MariaDBExec(t, server.Connect(t, "mysql"), "SET GLOBAL binlog_row_metadata = FULL, GLOBAL sql_mode = 'STRICT_TRANS_TABLES,ONLY_FULL_GROUP_BY'")
	}

	open := func(name string, rights harness.MySQLRights) database {
		pool, err := sql.Open("mysql", fmt.Sprintf("mqb:%s@tcp(127.0.0.1:%d)/%s?time_zone='%%2B00:00'&sql_mode=STRICT_ALL_TABLES", harness.MariaDBPassword, server.Port, name))
		must(t, err)
		harness.AtEnd(func() { _ = pool.Close() })

		isDuplicate := func(err error) bool { return strings.HasPrefix(err.Error(), "Error 1062") }
		access := sqlxDatabase{pool, server.UserURL(t, name, rights), isDuplicate, false}
		return &sqlDatabase{&mysqlDatabase{access, server.UserURL(t, name, harness.MySQLCopyingChangeReader)}, "TRUNCATE"}
	}

	source := server.NewDatabase(t)

	return &databases{
		source: open(source, harness.MySQLReader), sourceWriter: server.UserURL(t, source, harness.MySQLWriter),
		created: open(server.NewDatabase(t), harness.MySQLWriter), defined: open(server.NewDatabase(t), harness.MySQLWriter),
	}
}

func (d *mysqlDatabase) quoteName(name string) string { return "`" + name + "`" }

var backslashEscapes = strings.NewReplacer(`\`, `\\`, "'", `\'`, "\x00", `\0`, "\n", `\n`)

func (d *mysqlDatabase) quoteText(text string) string {
	return "'" + backslashEscapes.Replace(text) + "'"
}

func (d *mysqlDatabase) createStatement(name string, definition *table) string {
	return createTable(d, name, definition, true) + " CHARACTER SET utf8mb4"
}

func (d *mysqlDatabase) input(t *testing.T, route string, source *table, readsChanges bool) settings {
	if !readsChanges {
		return d.sqlxDatabase.input(t, route, source, false)
	}

	return settings{"mysql_cdc": settings{"url": d.changesURL, "tables": source.name, "consume": "capture_all"}}
}

var mysqlKinds = map[string]kind{
	"tinyint": kindNumber, "smallint": kindNumber, "mediumint": kindNumber, "int": kindNumber, "bigint": kindNumber, "decimal": kindNumber, "year": kindNumber,
	"float": kindFloat32, "double": kindFloat64, "char": kindPadded, "bit": kindBits, "uuid": kindUUID, "json": kindJSON,
	"binary": kindBytes, "varbinary": kindBytes, "tinyblob": kindBytes, "blob": kindBytes, "mediumblob": kindBytes, "longblob": kindBytes,
	"point": kindBytes, "geometry": kindBytes, "vector": kindBytes,
	"date": kindMoment, "datetime": kindMoment, "timestamp": kindMoment, "time": kindClock,
}

func (d *mysqlDatabase) describe(t *testing.T, name string) (readers []columnReader) {
	for _, result := range d.query(t, `SELECT column_name, column_type, data_type, numeric_precision FROM information_schema.columns
		WHERE table_schema = DATABASE() AND table_name = '`+name+`'`) {
		expression := d.quoteName(result[0].String)
		k, isKnown := mysqlKinds[result[2].String]
		switch {
		case !isKnown:
			k = kindText
		case k == kindFloat32:
			// The server prints only six digits of a float.
			expression = "CAST(" + expression + " AS DOUBLE)"
		case k == kindBits:
			size, _ := strconv.Atoi(result[3].String)
			expression = fmt.Sprintf("LPAD(BIN(%s + 0), %d, '0')", expression, size)
		}

		readers = append(readers, plainReader(result[0].String, result[1].String, expression, k))
	}

	return readers
}
