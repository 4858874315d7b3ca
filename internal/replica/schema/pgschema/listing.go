package pgschema

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// listing is what the catalogs of a database had at one moment. It never changes, so many inventories can be made of it.
type listing struct {
	// stamp is equal for two listings only if they are.
	stamp        string
	version      int
	role         string
	provider     postgres.Provider
	objects      []listedObject
	dependencies []dependency
}

type listedObject struct {
	Object
	parent Address
}

type dependency struct {
	from, to Address
	isPart   bool
}

// Listings keeps the last listing of each side. So a switch can read the catalogs before its pause, and then only
// checks that they have not changed.
type Listings struct{ source, target atomic.Pointer[listing] }

const (
	exactNames   = "SET LOCAL search_path = ''; SET LOCAL quote_all_identifiers = on; SET LOCAL idle_in_transaction_session_timeout = '30s'"
	beginReading = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; " + exactNames
)

// readInventory lists the objects of a database, unless last is still right. It takes the locks of a reader, and needs no rights.
func readInventory(ctx context.Context, conn *pgx.Conn, last *atomic.Pointer[listing]) (*Inventory, error) {
	found := &listing{version: postgres.MajorVersion(conn)}
	err := pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{BeginQuery: beginReading}, func(pgx.Tx) (err error) {
		if found.role, found.stamp, err = readStamp(ctx, conn); err != nil {
			return err
		}

		if known := last.Load(); known != nil && known.stamp == found.stamp {
			found = known
			return nil
		}

		if found.provider, err = postgres.FindProvider(ctx, conn); err != nil {
			return err
		}

		if err := found.readObjects(ctx, conn); err != nil {
			return err
		}

		return found.readDependencies(ctx, conn)
	})
	if err != nil {
		return nil, err
	}

	last.Store(found)
	return found.inventory(), nil
}

// stampQuerySQL returns a query for a checksum of the row versions in each catalog, or of the view that stands for a
// secret one. It leaves out statistics and data, and the function that a switch replaces to raise its fence.
// A change of a function's dependencies also changes its own row.
const stampQuerySQL = `SELECT 'SELECT current_user, concat_ws('' '', current_user, current_database(), pg_postmaster_start_time(), array_agg(digest)) FROM (' ||
	string_agg(format('SELECT concat(count(*), '':'', sum(hashtextextended(%s, 0))) FROM %s x WHERE %s', CASE relkind WHEN 'v' THEN 'x::text' ELSE 'concat(xmin, ctid)' END, oid::regclass,
		CASE relname WHEN 'pg_depend' THEN 'classid <> ''pg_proc''::regclass OR deptype <> ''n'''
			WHEN 'pg_proc' THEN 'pronamespace NOT IN (SELECT oid FROM pg_namespace WHERE starts_with(nspname, ''` + db.OwnPrefix + `''))' ELSE 'true' END), ' UNION ALL ' ORDER BY relname) ||
	' UNION ALL SELECT string_agg(concat(subdbid, subname, subowner, subpublications), '' '') FROM pg_subscription) catalogs(digest)'
	FROM pg_class WHERE relnamespace = 'pg_catalog'::regnamespace AND has_table_privilege(oid, 'SELECT')
	AND (relkind = 'r' AND relname !~ '^pg_(statistic|statistic_ext_data|largeobject|shdepend|subscription_rel)$' OR relname IN ('pg_roles', 'pg_user_mappings'))`

func readStamp(ctx context.Context, conn *pgx.Conn) (role, stamp string, err error) {
	var query string
	if err := conn.QueryRow(ctx, stampQuerySQL).Scan(&query); err != nil {
		return "", "", err
	}

	err = conn.QueryRow(ctx, query).Scan(&role, &stamp)
	return role, stamp, err
}

func (l *listing) readObjects(ctx context.Context, conn *pgx.Conn) error {
	var row listedObject
	rows, _ := conn.Query(ctx, objectsSQL())
	fields := []any{&row.Class, &row.OID, &row.Number, &row.Kind, &row.Identity, &row.Schema, &row.Name, &row.parent.Class, &row.parent.OID, &row.Properties, &row.Facts}
	_, err := pgx.ForEachRow(rows, fields, func() error {
		row.key = keyOf(row.Kind, row.Identity)
		if l.isProviders(&row.Object) {
			row.Facts["provider"] = l.provider.Name
		}

		l.objects, row = append(l.objects, row), listedObject{}
		return nil
	})
	return err
}

// isProviders reports whether an object belongs to a managed service. If the session has one of that service's roles,
// the user runs the server, and can move everything.
func (l *listing) isProviders(object *Object) bool {
	owner := cmp.Or(object.Facts["owner"], unquote(object.Properties["owner"]))
	return l.provider.IsOwnRole(owner) && !l.provider.IsOwnRole(l.role)
}

// dependenciesSQL leaves out the copies that a foreign key has for partitions.
const dependenciesSQL = `SELECT classid, objid, objsubid, refclassid, refobjid, refobjsubid, deptype IN ('i', 'e') AND objsubid = 0 AND classid <> 'pg_attrdef'::regclass
	FROM pg_depend WHERE objid >= 16384 AND (classid, objid) NOT IN (SELECT tableoid, oid FROM pg_constraint WHERE contype = 'f' AND conparentid <> 0)
	UNION ALL SELECT tableoid, oid, 0, 'pg_class'::regclass, adrelid, adnum, true FROM pg_attrdef`

func (l *listing) readDependencies(ctx context.Context, conn *pgx.Conn) error {
	var row dependency
	rows, _ := conn.Query(ctx, dependenciesSQL)
	_, err := pgx.ForEachRow(rows, []any{&row.from.Class, &row.from.OID, &row.from.Number, &row.to.Class, &row.to.OID, &row.to.Number, &row.isPart}, func() error {
		l.dependencies = append(l.dependencies, row)
		return nil
	})
	return err
}

// inventory returns objects that the caller may change.
func (l *listing) inventory() *Inventory {
	v := &Inventory{Version: l.version, Role: l.role, byAddress: map[Address]*Object{}, wholes: map[Address]Address{}}
	for _, listed := range l.objects {
		object := listed.Object
		object.Properties, object.Facts = maps.Clone(object.Properties), maps.Clone(object.Facts)
		if listed.parent.OID != 0 {
			if object.Parent = v.byAddress[listed.parent]; object.Parent == nil {
				continue
			}

			object.Schema = object.Parent.Schema
		}

		v.Objects, v.byAddress[object.Address] = append(v.Objects, &object), &object
	}

	v.index()
	for _, edge := range l.dependencies {
		if edge.isPart {
			v.wholes[edge.from] = edge.to
		}
	}

	for _, edge := range l.dependencies {
		object, needed := v.At(edge.from), v.At(edge.to)
		if object != nil && needed != nil && object != needed && !slices.Contains(object.Needs, needed) {
			object.Needs = append(object.Needs, needed)
		}
	}

	return v
}
