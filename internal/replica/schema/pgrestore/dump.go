package pgrestore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/replica/schema/pgdump"
	"github.com/mqbridge/mqb/internal/replica/schema/pgschema"
)

// dump ties the entries of pg_dump to the objects of the source.
type dump struct {
	source  *pgschema.Inventory
	entries []*pgdump.Entry
	// objects lacks the entries of what is left out.
	objects map[*pgdump.Entry]*object
	// definitions has the entry that creates an object. The entry of a column only sets its default.
	definitions map[*object]*pgdump.Entry
	// indexes has these and the constraints with one, by their quoted names.
	indexes map[string]*object
}

// attached returns the indexes of an entry INDEX ATTACH. Its Needs don't tell them if they belong to constraints.
func (d dump) attached(entry *pgdump.Entry) (whole, part *object) {
	names := quotedName.FindAllString(strings.Join(entry.Statements, " "), 4)
	if len(names) < 4 {
		return nil, nil
	}

	return d.indexes[names[0]+"."+names[1]], d.indexes[names[2]+"."+names[3]]
}

// undumpedSQL lists the tables that pg_dump can't lock, and mqb's own tables.
const undumpedSQL = `SELECT nspname AS schema, relname AS table FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
	WHERE relkind IN ('r', 'p') AND c.oid >= 16384 AND relpersistence <> 't'
	AND (starts_with(relname, '` + db.OwnPrefix + `') OR NOT has_schema_privilege(n.oid, 'USAGE') OR NOT has_table_privilege(c.oid, 'SELECT'))`

func (r Restorer) readDump(ctx context.Context, compared *pgschema.Comparison) (dump, error) {
	hash := sha256.New()
	for _, o := range compared.Source.Objects {
		if o.Class != 0 || o.Kind == kindChangedRights {
			fmt.Fprintln(hash, o.Address, o.Identity, o.Properties)
		}
	}

	fingerprint := string(hash.Sum(nil))
	entries, isCached := r.Cache.dumps.Load(fingerprint)
	if !isCached {
		var err error
		if entries, err = r.runDump(ctx, compared); err != nil {
			return dump{}, err
		}

		r.Cache.dumps.Clear()
		r.Cache.dumps.Store(fingerprint, entries)
	}

	read := newDump(compared.Source, entries.([]*pgdump.Entry))
	return read, read.requireDumpedTables()
}

func newDump(source *pgschema.Inventory, entries []*pgdump.Entry) dump {
	d := dump{source: source, entries: entries, objects: map[*pgdump.Entry]*object{}, definitions: map[*object]*pgdump.Entry{}, indexes: map[string]*object{}}
	for _, o := range filter(source.Objects, hasIndex) {
		d.indexes[postgres.QuoteName(o.FullName())] = o
	}

	for _, entry := range d.entries {
		o := d.objectOf(entry)
		if d.objects[entry] = o; o != nil && entry.Class != 0 && d.definitions[o] == nil {
			d.definitions[o] = entry
		}
	}

	return d
}

func (r Restorer) runDump(ctx context.Context, compared *pgschema.Comparison) ([]*pgdump.Entry, error) {
	if r.Side.TLS != nil {
		return nil, fault.Permanent(errors.New("pg_dump can't use the tls settings of a route"), "put sslmode and sslrootcert into the source's URL")
	}

	program, err := pgdump.Find(ctx, compared.Source.Version, compared.Target.Version)
	if err != nil {
		return nil, err
	}

	var undumped []db.Name
	login := pgdump.Login{URL: r.Side.URL}
	err = r.Query(ctx, "list the tables", func(ctx context.Context, conn *pgx.Conn) error {
		return postgres.QueryJSON(ctx, conn, &undumped, undumpedSQL)
	})
	if err != nil {
		return nil, err
	}

	if login.Password, err = r.Side.Config.Password(ctx); err != nil {
		return nil, r.Side.WrapError("log in", err)
	}

	return program.Dump(ctx, login, lists.Map(undumped, postgres.QuoteName))
}

// requireDumpedTables keeps a table from being replaced by nothing.
func (d dump) requireDumpedTables() error {
	for _, table := range ofKind(d.source.Objects, pgschema.KindTable) {
		if d.definitions[table] == nil {
			return fault.Permanent(fmt.Errorf("source: pg_dump can't read %s", table.Key()), "let the source's role select from it, or leave it out; if it was just dropped, run the command again")
		}
	}

	return nil
}

func (d dump) objectOf(entry *pgdump.Entry) *object {
	switch {
	case entry.Class != 0:
		return d.source.At(pgschema.Address{Class: entry.Class, OID: entry.OID})
	case entry.Type == "INDEX ATTACH":
		_, part := d.attached(entry)
		return part
	case entry.Name == `SCHEMA "public"`:
		return d.source.Find("schema public")
	case entry.Type == "USER MAPPING": // it has no address
		name := strings.Replace(strings.TrimPrefix(entry.Name, "USER MAPPING "), " SERVER ", " on server ", 1)
		return cmp.Or(filter(ofKind(d.source.Objects, "user mapping"), func(o *object) bool { return strings.ReplaceAll(o.Identity, `"`, "") == name })...)
	case len(entry.Needs) > 0:
		return d.objectOf(entry.Needs[0])
	}

	return nil
}

const (
	forcedSecurity = "forced row-level security"
	forceClause    = " FORCE ROW LEVEL SECURITY"
)

// asRole lets a member of a role grant in its name, for which pg_dump would need a superuser.
var asRole = strings.NewReplacer("RESET SESSION AUTHORIZATION", "RESET ROLE", "SET SESSION AUTHORIZATION", "SET LOCAL ROLE")

// statementsOf leaves forced row security to a final step.
func statementsOf(entry *pgdump.Entry) []string {
	statements := slices.Clone(entry.Statements)
	switch entry.Type {
	case "ACL":
		return lists.Map(statements, asRole.Replace)
	case "TABLE", "MATERIALIZED VIEW", "INDEX", "CONSTRAINT":
		statements = slices.DeleteFunc(statements, func(statement string) bool { return strings.HasSuffix(statement, forceClause) })
		for _, setting := range entry.Settings {
			name, _, _ := strings.Cut(setting, " ")
			statements = slices.Concat([]string{"SET LOCAL " + setting}, statements, []string{"RESET " + name})
		}
	}

	return statements
}
