package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/internal/lib/lists"
)

// A gateway in front of a server may drop the settings of a login, and invent the facts in its answer. So each
// connection sets the former again, and asks the server for the latter.

var (
	errSharedSessions = errors.New("the URL leads to a connection pooler, but replication and syncs need sessions of their own (use the address of the server itself)")
	errDroppedSetting = errors.New("the URL leads to a gateway that drops settings")
)

// optionSetting matches a setting in the parameter options, where a backslash escapes the next character.
var (
	optionSetting = regexp.MustCompile(`(?:^|\s)(?:-c\s*|--)([\w.-]+)=((?:\\.|\S)*)`)
	optionEscape  = regexp.MustCompile(`\\(.)`)
)

// listSettings returns the settings that a session needs. As in the server, a parameter overrides options.
func listSettings(cfg *pgx.ConnConfig) map[string]string {
	settings := map[string]string{}
	for _, option := range optionSetting.FindAllStringSubmatch(cfg.RuntimeParams["options"], -1) {
		settings[strings.ToLower(strings.ReplaceAll(option[1], "-", "_"))] = optionEscape.ReplaceAllString(option[2], "$1")
	}

	for name, value := range cfg.RuntimeParams {
		if name != "options" && name != "replication" {
			settings[strings.ToLower(name)] = value
		}
	}

	// failIfUnconfirmed needs warnings. The login doesn't ask for them, since a pooler would refuse that.
	settings["client_min_messages"] = "warning"
	return settings
}

// Only the URL and Options limit a session, and no time-out of the server, the database or the role does.
// Parse overrides the time-outs that all versions have. These are lifted if the server knows them.
var newerTimeouts = []string{"idle_session_timeout", "transaction_timeout"}

var literalEscapes = strings.NewReplacer(`\`, `\\`, `'`, `''`)

// settingSQL returns expressions that read and write a setting, and its wanted value as a literal.
func settingSQL(name, value string, isLocal bool) (read, write, wanted string) {
	name, wanted = "E'"+literalEscapes.Replace(name)+"'", "E'"+literalEscapes.Replace(value)+"'"
	return "pg_catalog.current_setting(" + name + ", true)", fmt.Sprintf("pg_catalog.set_config(%s, %s, %t)", name, wanted, isLocal), wanted
}

// applySQL returns the query that gives a session or a transaction its settings. It leaves alone those that are
// right, since only a login can set some of them. urlSettings says which time-outs must not be lifted.
func applySQL(settings, urlSettings map[string]string, isLocal bool) string {
	var calls []string
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		read, write, wanted := settingSQL(name, settings[name], isLocal)
		if !isLocal {
			write = "CASE WHEN " + read + " IS DISTINCT FROM " + wanted + " THEN " + write + " END"
		}

		// Only a gateway takes a name that the server doesn't know, such as pgbouncer=true.
		if !strings.Contains(name, ".") {
			write = "CASE WHEN " + read + " IS NOT NULL THEN " + write + " END"
		}

		calls = append(calls, write)
	}

	for _, name := range newerTimeouts {
		if read, write, wanted := settingSQL(name, "0", isLocal); urlSettings[name] == "" {
			calls = append(calls, "CASE WHEN "+read+" <> "+wanted+" THEN "+write+" END")
		}
	}

	return "SELECT pg_catalog.concat(" + strings.Join(calls, ", ") + ")"
}

// ResetSQL gives a setting the value of the URL again, or else that of the server. RESET would lose a value that a
// gateway has dropped.
func (c *Config) ResetSQL(name string) string {
	value, ok := listSettings(c.pool.ConnConfig)[name]
	if !ok {
		return "RESET " + name
	}

	_, write, _ := settingSQL(name, value, false)
	return "SELECT " + write
}

// loginEffects has the settings that decide which table a name means, and how names are written. Statements outside of
// a transaction need them too. Each has an expression for its effect.
//
// Two search paths have the same effect if new tables go to the same schema, and if the schemas that have any
// object are the same and in the same order. Only the objects of pg_catalog have no rows in pg_depend.
var loginEffects = map[string]string{
	"role":            "current_user",
	"client_encoding": "pg_catalog.pg_client_encoding()",
	"search_path": `ROW(pg_catalog.current_schema(), ARRAY(
		SELECT nspname FROM pg_catalog.unnest(pg_catalog.current_schemas(true)) WITH ORDINALITY path(name, place) JOIN pg_catalog.pg_namespace n ON nspname = name
		WHERE nspname = 'pg_catalog' OR EXISTS (SELECT FROM pg_catalog.pg_depend WHERE refclassid = n.tableoid AND refobjid = n.oid AND deptype = 'n')
		ORDER BY place))`,
}

// requireEffects refuses a session that lacks one of these loginEffects, unless that makes no difference. It compares
// the effects before and after it applies the settings. One message is one transaction, whose end undoes that.
func requireEffects(ctx context.Context, conn *pgconn.PgConn, settings map[string]string) error {
	names := slices.Sorted(maps.Keys(settings))
	if len(names) == 0 {
		return nil
	}

	query := "SELECT " + strings.Join(lists.Map(names, func(name string) string { return loginEffects[name] }), ", ")
	results, err := conn.Exec(ctx, query+"; "+applySQL(settings, nil, true)+"; "+query).ReadAll()
	if err != nil {
		return err
	}

	var dropped []string
	for i, name := range names {
		if !bytes.Equal(results[0].Rows[0][i], results[2].Rows[0][i]) {
			dropped = append(dropped, name)
		}
	}

	if dropped != nil {
		return fmt.Errorf("%w: %s (use ALTER ROLE … SET instead of the URL)", errDroppedSetting, strings.Join(dropped, ", "))
	}

	return nil
}

// facts are the settings that inspect asks for, after the process id.
var facts = []string{"server_version", "server_encoding", "synchronous_commit"}

const processKey = "process id"

// inspect stores the facts about a session in its connection. In the same round trip, it runs a query for one
// value, which is nil if there is no row. Both are one statement, since older replication sessions take no more.
func inspect(ctx context.Context, conn *pgconn.PgConn, subquery string) ([]byte, error) {
	query := "SELECT pg_catalog.pg_backend_pid(), pg_catalog.current_setting('" + strings.Join(facts, "'), pg_catalog.current_setting('") + "')"
	results, err := conn.Exec(ctx, query+", ("+subquery+")").ReadAll()
	if err != nil {
		return nil, err
	}

	row := results[0].Rows[0]
	for i, name := range append([]string{processKey}, facts...) {
		conn.CustomData()[name] = string(row[i])
	}

	return row[len(row)-1], nil
}

// fact returns one of the facts. For a connection of another package, it has to trust the login.
func fact(conn *pgconn.PgConn, name string) string {
	if value, ok := conn.CustomData()[name].(string); ok {
		return value
	}

	return conn.ParameterStatus(name)
}

// processID returns the id of the server's process for a connection.
func processID(conn *pgconn.PgConn) uint32 {
	if id, err := strconv.ParseUint(fact(conn, processKey), 10, 32); err == nil {
		return uint32(id)
	}

	return conn.PID()
}

// isDirectSQL is a condition that fails behind a pooler, which has to invent the process id that it sends at the login.
func isDirectSQL(conn *pgconn.PgConn) string {
	return fmt.Sprint("pg_catalog.pg_backend_pid() = ", conn.PID())
}

// openSession opens a connection with a session of its own, and all settings of cfg.
func (c *Config) openSession(ctx context.Context, cfg *pgx.ConnConfig) (conn *pgx.Conn, err error) {
	if cfg.Password, err = c.Password(ctx); err != nil {
		return nil, err
	}

	if conn, err = pgx.ConnectConfig(ctx, cfg); err != nil {
		return nil, c.explainRefusal(explainPooler(err))
	}

	if err := c.configureSession(ctx, conn.PgConn(), cfg); err != nil {
		CloseConn(conn)
		return nil, err
	}

	return conn, nil
}

// configureSession sets nothing in a session that a pooler may hand to other clients.
func (c *Config) configureSession(ctx context.Context, conn *pgconn.PgConn, cfg *pgx.ConnConfig) error {
	settings := listSettings(cfg)
	apply := applySQL(settings, settings, false)
	if !c.hasOwnSessions.Load() {
		if applied, err := inspect(ctx, conn, apply+" WHERE "+isDirectSQL(conn)); err != nil || applied != nil {
			return err
		}

		if err := c.requireOwnSession(ctx, conn, cfg.Password); err != nil {
			return err
		}

		if cfg.RuntimeParams["replication"] == "" { // a pooler may share only the ordinary sessions
			c.hasOwnSessions.Store(true)
		}
	}

	_, err := inspect(ctx, conn, apply)
	return err
}

// requireOwnSession tells a gateway from a pooler in transaction mode. Such a pooler gives the idle session of conn to
// a second connection, or gives conn another session afterwards. A busy pooler can pass by chance.
func (c *Config) requireOwnSession(ctx context.Context, conn *pgconn.PgConn, password string) error {
	cfg := c.pool.ConnConfig.Copy()
	cfg.Password = password
	other, err := pgx.ConnectConfig(ctx, cfg)
	if err != nil {
		return err
	}
	defer CloseConn(other)

	first := processID(conn)
	if err := other.PgConn().Exec(ctx, "BEGIN").Close(); err != nil {
		return err
	}

	if _, err := inspect(ctx, other.PgConn(), "NULL"); err != nil {
		return err
	}

	if processID(other.PgConn()) == first {
		return errSharedSessions
	}

	if _, err := inspect(ctx, conn, "NULL"); err != nil || processID(conn) == first {
		return err
	}

	return errSharedSessions
}
