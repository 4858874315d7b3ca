package mysqlschema

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
)

// The kinds of objects, as SHOW CREATE spells them. MariaDB has more.
const (
	kindDatabase  = "DATABASE"
	kindTable     = "TABLE"
	kindView      = "VIEW"
	kindSequence  = "SEQUENCE"
	kindFunction  = "FUNCTION"
	kindProcedure = "PROCEDURE"
	kindTrigger   = "TRIGGER"
	kindEvent     = "EVENT"
)

// objectID names an object. The zero value is the server.
type objectID struct {
	kind string
	db.Name
}

func databaseID(name string) objectID { return objectID{kindDatabase, db.Name{Schema: name}} }

func (id objectID) String() string {
	return strings.ToLower(id.kind) + " " + strings.TrimSuffix(id.Schema+"."+id.Table, ".")
}

// object is a database, or something in it.
type object struct {
	objectID
	// create has the bytes that the server keeps, in the character set of their author. It is empty if the server hides them.
	create string
	// These settings applied when the object was created, and apply when it runs.
	mode, charset, collation, zone string
	// defaultCollation is the collation of a database or a table, or the one that the database had when the object was created.
	defaultCollation string

	// A trigger is on a table, and has a rank among those for the same event.
	table, rank string
	// isActive is set for a trigger, and for an event that is enabled.
	isActive bool
	// isBroken is set for a view that needs something that no longer exists.
	isBroken bool
	// isLeftOut is set for a table that isn't selected, for its triggers, and for what a managed service has defined.
	isLeftOut bool
	// definition is set for the other tables.
	definition *table
}

// side is what one server shows to the user of the sync.
type side struct {
	conn *sql.Conn
	// role is "source" or "target", and home is the database of the URL.
	role, home, account string
	isMariaDB           bool
	settings            map[string]string
	provider            mysql.Provider

	// getsAll is set for the target of a whole schema.
	getsAll bool

	// listed has all objects in a stable order, and objects has them by key.
	listed  []*object
	objects map[objectID]*object
	// allDatabases also has those outside of the sync.
	allDatabases []string
	// zones says whether the server knows the time zones of the other side's events.
	zones map[string]bool
	privileges
}

// exactTexts prepares a session for SHOW CREATE. With any other character set, MySQL shows ? for the emoji in an expression.
const exactTexts = "SET sql_mode = '', character_set_results = binary, sql_quote_show_create = 1"

func openSide(ctx context.Context, conn *sql.Conn, role string) (*side, error) {
	s := &side{conn: conn, role: role, settings: map[string]string{}, objects: map[objectID]*object{}, zones: map[string]bool{}}

	if _, err := conn.ExecContext(ctx, exactTexts); err != nil {
		return nil, err
	}

	var name, value string
	err := sqlrows.Query(ctx, conn, `SHOW VARIABLES WHERE variable_name IN ('version', 'lower_case_table_names', 'log_bin', 'partial_revokes',
		'log_bin_trust_function_creators', 'sql_require_primary_key', 'sql_generate_invisible_primary_key', 'innodb_force_primary_key', 'event_scheduler')`).
		Each([]any{&name, &value}, func() { s.settings[name] = value })
	if err != nil {
		return nil, err
	}

	if s.provider, err = mysql.FindProvider(ctx, conn); err != nil {
		return nil, err
	}

	if err := conn.QueryRowContext(ctx, "SELECT DATABASE(), CURRENT_USER()").Scan(&s.home, &name); err != nil {
		return nil, err
	}

	at := max(strings.LastIndexByte(name, '@'), 0)
	s.account = quoteAccount(name[:at], strings.TrimPrefix(name[at:], "@"))
	s.home, s.isMariaDB = s.fold(s.home), strings.Contains(s.settings["version"], "MariaDB")
	return s, nil
}

func (s *side) isOn(setting string) bool { return s.settings[setting] == "ON" }

// fold returns the name of a database or a table in the spelling that the server compares.
func (s *side) fold(name string) string {
	if s.settings["lower_case_table_names"] != "0" {
		return strings.ToLower(name)
	}

	return name
}

// key is equal for objects that can't exist side by side.
func (s *side) key(id objectID) objectID {
	switch id.Schema = s.fold(id.Schema); id.kind {
	case kindTable, kindView, kindSequence:
		id.kind, id.Table = kindTable, s.fold(id.Table)
	case kindTrigger:
	default:
		id.Table = strings.ToLower(id.Table)
	}

	return id
}

func (s *side) find(id objectID) *object { return s.objects[s.key(id)] }

func (s *side) read(ctx context.Context, databases []string, isSelected func(db.Name) bool) (err error) {
	if s.allDatabases, err = (mysql.Catalog{DB: s.conn}).Schemas(ctx); err != nil && !isHidden(err) {
		return fmt.Errorf("list the databases: %w", err)
	}

	if err := s.readPrivileges(ctx, databases); err != nil {
		return fmt.Errorf("read the rights: %w", err)
	}

	for _, database := range databases {
		listed, err := s.list(ctx, database)
		if err != nil {
			return fmt.Errorf("list the objects of %s: %w", database, err)
		}

		for _, found := range listed {
			found.isLeftOut = found.table != "" && !isSelected(db.Name{Schema: database, Table: found.table})
			if err := s.readObject(ctx, found); err != nil {
				return fmt.Errorf("read %s: %w", found, err)
			}

			found.isLeftOut = found.isLeftOut || found.kind != kindTable && s.provider.IsOwnUser(strings.TrimPrefix(found.definer(), "`"))
			s.listed, s.objects[s.key(found.objectID)] = append(s.listed, found), found
		}
	}

	return nil
}

// listings return the kind, name, table, rank, activity and default collation of objects, in an order in which a plan can create them.
var listings = []string{
	"SELECT 'DATABASE', '', '', '', 0, default_collation_name FROM information_schema.schemata WHERE schema_name = ?",
	"SELECT 'TABLE', table_name, table_name, '', 0, coalesce(table_collation, '') FROM information_schema.tables" +
		" WHERE table_schema = ? AND table_type NOT IN ('VIEW', 'SEQUENCE') ORDER BY 2",
	"SELECT routine_type, routine_name, '', '', 0, '' FROM information_schema.routines WHERE routine_schema = ? ORDER BY 1, 2",
	"SELECT table_type, table_name, '', '', 0, '' FROM information_schema.tables WHERE table_schema = ? AND table_type IN ('VIEW', 'SEQUENCE') ORDER BY 2",
	"SELECT 'TRIGGER', trigger_name, event_object_table, action_order, 1, '' FROM information_schema.triggers WHERE event_object_schema = ? ORDER BY 3, 4, 2",
	"SELECT 'EVENT', event_name, '', '', status = 'ENABLED', '' FROM information_schema.events WHERE event_schema = ? ORDER BY 2",
}

func (s *side) list(ctx context.Context, database string) (listed []*object, err error) {
	next := object{objectID: databaseID(database)}
	for _, query := range listings {
		err := sqlrows.Query(ctx, s.conn, query, database).
			Each([]any{&next.kind, &next.Table, &next.table, &next.rank, &next.isActive, &next.defaultCollation}, func() { listed = append(listed, new(next)) })
		if err != nil && !isHidden(err) {
			return nil, err
		}
	}

	return listed, nil
}

// isHidden reports whether an error means that the user lacks a right, or that the object was dropped a moment ago.
func isHidden(err error) bool {
	switch mysql.Code(err) {
	case 1044, mysql.CodeTableDenied, 1143, 1227, 1290, 1345, 1370: // rights, or a server without them
		return true
	case mysql.CodeNoSuchTable, 1305, 1360, 1539: // no such table, routine, trigger or event
		return true
	}

	return mysql.Code(err) == 1577 // MariaDB has started without events
}

func (s *side) readObject(ctx context.Context, o *object) error {
	if o.isLeftOut {
		return nil
	}

	name := mysql.QuoteTable(o.Schema, o.Table)
	if o.kind == kindDatabase { // The definitions of its views then leave out its name.
		name = mysql.QuoteName(o.Schema)
		if _, err := s.conn.ExecContext(ctx, "USE "+name); err != nil {
			return err
		}
	}

	switch err := s.showCreate(ctx, o, name); {
	case isHidden(err), mysql.Code(err) != 0 && o.kind != kindTable: // such as a view that the server can't open
		return nil
	case err != nil:
		return err
	case o.kind == kindTable:
		return s.readTable(ctx, o)
	case o.kind == kindView:
		const codeInvalidView = 1356
		var code int
		return sqlrows.Query(ctx, s.conn, "SHOW WARNINGS").Each([]any{new(any), &code, new(any)}, func() { o.isBroken = o.isBroken || code == codeInvalidView })
	}

	return nil
}

func (s *side) showCreate(ctx context.Context, o *object, quotedName string) error {
	rows, err := s.conn.QueryContext(ctx, "SHOW CREATE "+o.kind+" "+quotedName)
	if err != nil {
		return err
	}
	defer rows.Close()

	if !rows.Next() {
		return rows.Err()
	}

	columns, _ := rows.Columns() // it fails only after the last row
	values, targets := sqlrows.ScanTargets(len(columns))
	if err := rows.Scan(targets...); err != nil {
		return err
	}

	fields := map[string]*string{
		"Create": &o.create, "SQL": &o.create, "sql_mode": &o.mode, "time_zone": &o.zone,
		"character_set_client": &o.charset, "collation_connection": &o.collation, "Database": &o.defaultCollation,
	}
	for i := 1; i < len(columns); i++ {
		firstWord, _, _ := strings.Cut(columns[i], " ")
		if text, ok := values[i].([]byte); ok && fields[firstWord] != nil {
			*fields[firstWord] = string(text)
		}
	}

	return nil
}

func (s *side) findZones(ctx context.Context, objects []*object) error {
	for _, event := range objects {
		if isKnown, ok := s.zones[event.zone]; !ok && event.zone != "" {
			if err := s.conn.QueryRowContext(ctx, "SELECT CONVERT_TZ(NOW(), '+00:00', ?) IS NOT NULL", event.zone).Scan(&isKnown); err != nil {
				return fmt.Errorf("look up the time zone %s in the %s: %w", event.zone, s.role, err)
			}

			s.zones[event.zone] = isKnown
		}
	}

	return nil
}
