package restore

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
	"github.com/mqbridge/mqb/internal/db/postgres/pgdump"
	"github.com/mqbridge/mqb/internal/db/postgres/schema"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// dump ties the entries of pg_dump to the objects of the source.
type dump struct {
	entries []*pgdump.Entry
	// objects lacks the entries of what is left out.
	objects map[*pgdump.Entry]*object
	// definitions has the entry that creates an object. That of a column only sets its default.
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

// undumpedSQL lists the tables that pg_dump can't lock, and those of mqb.
const undumpedSQL = `SELECT nspname AS schema, relname AS table FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
	WHERE relkind IN ('r', 'p') AND c.oid >= 16384 AND relpersistence <> 't'
	AND (starts_with(relname, '` + db.OwnPrefix + `') OR NOT has_schema_privilege(n.oid, 'USAGE') OR NOT has_table_privilege(c.oid, 'SELECT'))`

func (p *plan) readDump(ctx context.Context) error {
	hash := sha256.New()
	for _, o := range p.Source.Objects {
		if o.Class != 0 || o.Kind == kindChangedRights {
			fmt.Fprintln(hash, o.Address, o.Identity, o.Properties)
		}
	}

	fingerprint := string(hash.Sum(nil))
	entries, isCached := p.from.Cache.dumps.Load(fingerprint)
	if !isCached {
		var err error
		if entries, err = p.runDump(ctx); err != nil {
			return err
		}

		p.from.Cache.dumps.Clear()
		p.from.Cache.dumps.Store(fingerprint, entries)
	}

	p.assignEntries(entries.([]*pgdump.Entry))
	return p.requireDumpedTables()
}

func (p *plan) assignEntries(entries []*pgdump.Entry) {
	p.dump = dump{entries: entries, objects: map[*pgdump.Entry]*object{}, definitions: map[*object]*pgdump.Entry{}, indexes: map[string]*object{}}
	for _, o := range filter(p.Source.Objects, hasIndex) {
		p.dump.indexes[postgres.QuoteName(o.FullName())] = o
	}

	for _, entry := range p.dump.entries {
		o := p.objectOf(entry)
		if p.dump.objects[entry] = o; o != nil && entry.Class != 0 && p.dump.definitions[o] == nil {
			p.dump.definitions[o] = entry
		}
	}
}

func (p *plan) runDump(ctx context.Context) ([]*pgdump.Entry, error) {
	if p.from.Side.TLS != nil {
		return nil, fault.Permanent(errors.New("pg_dump can't use the tls settings of a route"), "put sslmode and sslrootcert into the source's URL")
	}

	program, err := pgdump.Find(ctx, p.Source.Version, p.Target.Version)
	if err != nil {
		return nil, err
	}

	var undumped []db.Name
	login := pgdump.Login{URL: p.from.Side.URL}
	err = p.from.Query(ctx, "list the tables", func(ctx context.Context, conn *pgx.Conn) error {
		return postgres.QueryJSON(ctx, conn, &undumped, undumpedSQL)
	})
	if err != nil {
		return nil, err
	}

	if login.Password, err = p.from.Side.Config.Password(ctx); err != nil {
		return nil, p.from.Side.WrapError("log in", err)
	}

	return program.Dump(ctx, login, lists.Map(undumped, postgres.QuoteName))
}

// requireDumpedTables keeps a table from being replaced by nothing.
func (p *plan) requireDumpedTables() error {
	for _, table := range ofKind(p.Source.Objects, schema.KindTable) {
		if p.dump.definitions[table] == nil {
			return fault.Permanent(fmt.Errorf("source: pg_dump can't read %s", table.Key()), "let the source's role select from it, or leave it out; if it was just dropped, run the command again")
		}
	}

	return nil
}

func (p *plan) objectOf(entry *pgdump.Entry) *object {
	switch {
	case entry.Class != 0:
		return p.Source.At(schema.Address{Class: entry.Class, OID: entry.OID})
	case entry.Type == "INDEX ATTACH":
		_, part := p.dump.attached(entry)
		return part
	case entry.Name == `SCHEMA "public"`:
		return p.Source.Find("schema public")
	case entry.Type == "USER MAPPING": // it has no address
		name := strings.Replace(strings.TrimPrefix(entry.Name, "USER MAPPING "), " SERVER ", " on server ", 1)
		return cmp.Or(filter(ofKind(p.Source.Objects, "user mapping"), func(o *object) bool { return strings.ReplaceAll(o.Identity, `"`, "") == name })...)
	case len(entry.Needs) > 0:
		return p.objectOf(entry.Needs[0])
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
