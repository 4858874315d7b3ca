package source

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors/internal/repeated"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// postgresTable is a cursorTable. It streams the result of a query, since that doesn't disturb
// writers. If too many others do so, it reads pages, and has no connection between them.
type postgresTable struct {
	cfg          *config.Endpoint
	spec         *route.Spec
	user         string
	oid          uint32
	schema, name string
	from         string // the table or the query, as SQL
	primaryKey   []string
	key          []string // columns that tell rows with equal values apart; nil if there are no such rows
	isUnique     bool     // the cursor column
	hasPages     bool     // from is a table, not a view or a query
	hiddenRows   []string // warnings
	keys         keyRange

	postgresShape
	postgresQueries
	isPaged   bool  // the open query
	jsonNulls []int // scratch
}

func openPostgresTable(ctx context.Context, cfg *config.Endpoint, spec *route.Spec, client *postgres.Client, user string) (cursorTable, error) {
	t := &postgresTable{cfg: cfg, spec: spec, user: user, from: cfg.QuotedTable()}
	t.client = client
	if err := t.withConnection(ctx, func() error { return t.describe(ctx) }); err != nil {
		return nil, err
	}

	return t, nil
}

// describe finds the table and the key for equal values: the primary key, or the place on
// disk.
func (t *postgresTable) describe(ctx context.Context) error {
	var version string
	if err := t.conn.QueryRow(ctx, dialect.VersionSQL).Scan(&version); err != nil {
		return err
	}

	if err := dialect.CursorVersions.Check(version); err != nil {
		return err
	}

	relation, err := postgres.FindRelation(ctx, t.conn, t.from)
	if err != nil {
		return err
	}

	if relation == nil {
		return dialect.MissingTable(t.cfg.TableName())
	}

	t.oid, t.schema, t.name = relation.OID, relation.Schema, relation.Name
	for _, index := range relation.Indexes {
		t.isUnique = t.isUnique || index.IsUnique && slices.Equal(index.Columns, []string{t.cfg.CursorColumn})
		if index.IsPrimary {
			t.primaryKey = index.Columns
		}
	}

	kind := relation.Kind
	switch {
	case t.cfg.SelectQuery != "":
		t.from, t.primaryKey, t.isUnique = t.cfg.Subquery(), nil, false
	case t.isUnique || kind != "r" && kind != "p":
	case len(t.primaryKey) == 0:
		t.key = []string{"ctid"}
	default:
		t.key = t.primaryKey
	}

	t.hasPages = t.cfg.SelectQuery == "" && (kind == "r" || kind == "p" || kind == "m")
	if err := t.describeShape(ctx); err != nil {
		return err
	}

	return t.findPolicies(ctx)
}

// findPolicies checks the right to read, and notices row-level security, also below a view or in a join.
// With row_security off, the server refuses a query that a policy would filter.
func (t *postgresTable) findPolicies(ctx context.Context) error {
	probe := "SELECT t.* FROM " + t.from + " t LIMIT 0"
	if _, err := t.conn.PgConn().Exec(ctx, probe).ReadAll(); err != nil {
		return err
	}

	_, err := t.conn.PgConn().Exec(ctx, "SET LOCAL row_security = off; "+probe).ReadAll()
	if postgres.Code(err) != "42501" {
		return err
	}

	t.hiddenRows = []string{fmt.Sprintf("row-level security may hide rows of %s from the role %s, and they are not read (to read all rows, use a role with BYPASSRLS)", t.cfg.Table, t.user)}
	return nil
}

func (t *postgresTable) identity() string { return fmt.Sprintf("postgres:%d", t.oid) }

func (t *postgresTable) rowsTable() *message.Table { return t.table }

func (t *postgresTable) warnings() []string { return t.hiddenRows }

// postgresArguments are the parameters of a query. They have the types of their columns.
type postgresArguments struct {
	values [][]byte
	types  []uint32
}

// add returns the parameter for a value of a column.
func (a *postgresArguments) add(column *postgresPlaceColumn, value string) string {
	a.values, a.types = append(a.values, []byte(value)), append(a.types, column.oid)
	return fmt.Sprintf("$%d", len(a.values))
}

// compare returns a condition that compares a column with a value as ORDER BY does.
func (a *postgresArguments) compare(column *postgresPlaceColumn, operator, value string) string {
	return fmt.Sprintf("%s OPERATOR(%s.%s) %s", column.operand, column.operatorSchema, operator, a.add(column, value))
}

// afterRow returns a condition for the rows of the range after a place.
func (t *postgresTable) afterRow(after rowPlace, args *postgresArguments) string {
	if after == nil {
		return t.place[0].operand + " IS DISTINCT FROM NULL" + t.inRange(args) // IS NOT NULL would look into a composite value
	}

	if len(after) != len(t.place) {
		after = after[:1]
	}

	return afterCondition(len(after), func(i int, operator string) string { return args.compare(&t.place[i], operator, after[i]) }) + t.inRange(args)
}

// findValue returns the cursor column of the first row that the rest of a query selects.
func (t *postgresTable) findValue(ctx context.Context, rest string, args postgresArguments) (value string, found bool, err error) {
	err = t.withConnection(ctx, func() error {
		result := t.conn.PgConn().ExecParams(ctx, "SELECT "+t.place[0].name+" FROM "+t.from+" t WHERE "+rest+" LIMIT 1", args.values, args.types, nil, nil).Read()
		if found = result.Err == nil && len(result.Rows) > 0; found {
			value = string(result.Rows[0][0])
		}

		return result.Err
	})

	return value, found, err
}

func (t *postgresTable) hasNullCursor(ctx context.Context) (found bool, err error) {
	if t.table.Columns[t.place[0].index].Nullable {
		_, found, err = t.findValue(ctx, t.place[0].operand+" IS NOT DISTINCT FROM NULL", postgresArguments{})
	}

	return found, err
}

func (t *postgresTable) hasEqualRows(ctx context.Context, place rowPlace) (found bool, err error) {
	if !t.isUnique && t.key == nil && hasEqualSpellings(t.table.Columns[t.place[0].index].Type) {
		var args postgresArguments
		condition := args.compare(&t.place[0], "=", place[0])
		_, found, err = t.findValue(ctx, condition+" OFFSET 1", args)
	}

	return found, err
}

func (t *postgresTable) lastValue(ctx context.Context, after rowPlace) (value string, found bool, err error) {
	var args postgresArguments
	condition := t.afterRow(after, &args)
	return t.findValue(ctx, condition+" ORDER BY "+t.place[0].name+" DESC", args)
}

// writeLocks are the locks of transactions that may have added rows: on the table, on its
// partitions, and on the tables of a view.
const writeLocks = `FROM pg_locks WHERE locktype = 'relation' AND mode IN ('RowExclusiveLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')
	AND granted AND pid IS DISTINCT FROM pg_backend_pid() AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
	AND relation IN (WITH RECURSIVE tree(relid) AS (SELECT $1::oid UNION SELECT below.relid FROM tree, LATERAL (
		SELECT inhrelid FROM pg_inherits WHERE inhparent = tree.relid
		UNION ALL SELECT d.refobjid FROM pg_rewrite r JOIN pg_depend d ON d.classid = 'pg_rewrite'::regclass AND d.objid = r.oid
			WHERE r.ev_class = tree.relid AND d.refclassid = 'pg_class'::regclass) below(relid)) TABLE tree)`

// awaitWriters reads the locks instead of asking for one, which would block other writers.
func (t *postgresTable) awaitWriters(ctx context.Context) error {
	var writers []string
	if err := t.client.QueryRow(ctx, "SELECT coalesce(array_agg(DISTINCT virtualtransaction), '{}') "+writeLocks, t.oid).Scan(&writers); err != nil {
		return err
	}

	for pause := time.Millisecond; len(writers) > 0; pause = min(2*pause, t.cfg.PollingInterval) {
		if err := wait.Sleep(ctx, pause); err != nil {
			return err
		}

		if err := t.client.QueryRow(ctx, "SELECT coalesce(array_agg(DISTINCT virtualtransaction), '{}') "+writeLocks+" AND virtualtransaction = ANY ($2)", t.oid, writers).Scan(&writers); err != nil {
			return err
		}
	}

	return nil
}

func (t *postgresTable) query(ctx context.Context, after rowPlace, until string, limit int) error {
	return t.withConnection(ctx, func() error { return t.startQuery(ctx, after, until, limit) })
}

func (t *postgresTable) startQuery(ctx context.Context, after rowPlace, until string, limit int) error {
	// The table may have been altered, and the connection is busy once the rows arrive.
	if err := t.describeShape(ctx); err != nil {
		return err
	}

	var args postgresArguments
	condition := t.afterRow(after, &args) + " AND " + args.compare(&t.place[0], "<=", until)
	order := strings.Join(lists.Map(t.place, func(column postgresPlaceColumn) string { return column.name }), ", ")

	// A stream would also keep a session of a pooler from its other clients.
	if t.isPaged = t.borrowed.IsPooled() || !t.borrowed.Keep(); t.isPaged {
		order += " LIMIT " + strconv.Itoa(limit)
	}

	t.openResult(ctx, t.selectSQL()+" WHERE "+condition+" ORDER BY "+order, args)
	return nil
}

func (t *postgresTable) next() (bool, error) {
	if !t.result.NextRow() {
		return false, t.skipRest()
	}

	if t.isFirst && !slices.Equal(t.result.FieldDescriptions(), t.fields) {
		return false, errInputAltered
	}

	t.isFirst = false
	return true, nil
}

func (t *postgresTable) appendRow(dst []byte) ([]byte, error) {
	start := len(dst)
	dst = t.encoder.AppendRow(dst, t.result.Values()[:len(t.table.Columns)])
	if t.repeatsName {
		return dst, repeated.CheckRow(dst[start:])
	}

	return dst, nil
}

func (t *postgresTable) describeRow(batch *message.Batch) {
	if batch.Len() == 1 {
		batch.DescribeAll(t.table)
	}

	t.jsonNulls = t.encoder.AppendJSONNulls(t.jsonNulls[:0], t.result.Values())
	for _, i := range t.jsonNulls {
		batch.NoteJSONNull(i)
	}
}

func (t *postgresTable) appendPlace(dst []byte) (place []byte, number int64, isNumber bool) {
	values := t.result.Values()
	for i := range t.place {
		dst = append(append(dst, values[t.place[i].index]...), 0)
	}

	number, isNumber = parseCursor(values[t.place[0].index], t.isInteger)
	return dst, number, isNumber
}

func (t *postgresTable) pause() (ended bool) {
	if t.isPaged {
		_ = t.skipRest() // the next query reads these rows again
	}

	return t.isPaged
}

func (t *postgresTable) hasIntegerCursor() bool { return t.isInteger }
