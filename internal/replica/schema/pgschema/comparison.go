package pgschema

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/panics"
)

// Source is the database that is handed over.
type Source struct {
	// Query lends a connection to some work, which it may interrupt and repeat so that no application waits.
	Query     func(ctx context.Context, operation string, work func(context.Context, *pgx.Conn) error) error
	Selection db.Selection
	// Parsed remembers how the target writes definitions, which shortens the comparison for which applications wait.
	Parsed *sync.Map
	// Listings may be nil.
	Listings *Listings
}

// Session is a session of a PostgreSQL target.
type Session interface {
	Conn() *pgx.Conn
	Resolve(name db.Name) db.Name
	WrapError(operation string, err error) error
}

// Comparison has the objects of both sides that a sync is about. The source's objects have the names that they get in the target.
type Comparison struct {
	Source, Target *Inventory
	Session        Session
	Handover       db.Handover
	// PartialExtensions has the names of those that are left out, or of which a table is.
	PartialExtensions map[string]bool

	from Source
	// synced has Handover.Tables by their names in the target.
	synced map[db.Name]*db.Table
}

// syncedAs returns how the sync sees a table or a partition, or nil.
func (c *Comparison) syncedAs(table *Object) *db.Table { return c.synced[table.Root().FullName()] }

// Compare reads both sides.
func (s Source) Compare(ctx context.Context, target db.Session, handover db.Handover) (*Comparison, error) {
	session, ok := target.(Session)
	if !ok {
		return nil, errors.New("the target is not PostgreSQL")
	}

	c := &Comparison{Session: session, Handover: handover, PartialExtensions: map[string]bool{}, from: s, synced: map[db.Name]*db.Table{}}
	for _, table := range handover.Tables {
		c.synced[session.Resolve(table.Name)] = table.From
	}

	listings := cmp.Or(s.Listings, &Listings{})
	err := c.onBothSides(ctx, "read the schema", func(ctx context.Context, conn *pgx.Conn, side **Inventory) (err error) {
		last := &listings.target
		if side == &c.Source {
			last = &listings.source
		}

		*side, err = readInventory(ctx, conn, last)
		return err
	})
	if err != nil {
		return nil, err
	}

	c.narrow()
	return c, session.WrapError("compare the definitions", c.parseDefinitions(ctx))
}

// onBothSides does some work in the source and the target at the same time.
func (c *Comparison) onBothSides(ctx context.Context, operation string, work func(context.Context, *pgx.Conn, **Inventory) error) error {
	var group panics.Group
	group.Go(func() error {
		return c.from.Query(ctx, operation, func(ctx context.Context, conn *pgx.Conn) error { return work(ctx, conn, &c.Source) })
	})
	group.Go(func() error { return c.Session.WrapError(operation, work(ctx, c.Session.Conn(), &c.Target)) })

	return group.Wait()
}

// checksumSQL takes a table and a WHERE clause. The order of rows and columns doesn't matter.
const checksumSQL = `SELECT concat(count(*), ' with the checksum ', coalesce(sum(('x' || left(md5(to_jsonb(whole.*)::text), 8))::bit(32)::int8), 0)) FROM (SELECT * FROM ONLY %s %s) whole;`

// ReadRows gives each object of KindRows the property "rows". It reads these tables in full, unless only one side has them.
func (c *Comparison) ReadRows(ctx context.Context) error {
	return c.onBothSides(ctx, "read the tables that are not synced", func(ctx context.Context, conn *pgx.Conn, side **Inventory) error {
		var tables []*Object
		var sql strings.Builder
		for _, object := range (*side).Objects {
			if object.Kind == KindRows && object.Is("readable") && c.Source.Find(object.key) != nil && c.Target.Find(object.key) != nil {
				tables = append(tables, object)
				fmt.Fprintf(&sql, checksumSQL, object.Facts["origin"], object.Facts["condition"]+"\n")
			}
		}

		results, err := conn.PgConn().Exec(ctx, sql.String()).ReadAll()
		if err != nil {
			return err
		}

		for i, table := range tables {
			table.Properties["rows"] = string(results[i].Rows[0][0])
		}

		return nil
	})
}
