package mysqlcdc

import (
	"bytes"
	"compress/flate"
	"context"
	"encoding/json"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/connectors/internal/cdc"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// maxPackedTypes bounds the bytes of the types in a position, which is enough for some thousand columns.
const maxPackedTypes = 16 << 10

// knownTypes has the types of the tables at a position, by their folded names. It is immutable.
//
// ALTER TABLE names only the new type of a column, and the catalog has forgotten the old one by then. So a route that
// stops for changed values keeps the types in its position.
type knownTypes struct {
	tables map[string]capture.ColumnTypes
	packed func() []byte
}

// with returns the types after some tables have got others. nil forgets a table.
func (k knownTypes) with(changed map[string]capture.ColumnTypes) knownTypes {
	tables := map[string]capture.ColumnTypes{}
	maps.Copy(tables, k.tables)
	maps.Copy(tables, changed)
	maps.DeleteFunc(tables, func(_ string, types capture.ColumnTypes) bool { return len(types) == 0 })

	return knownTypes{tables, sync.OnceValue(func() []byte {
		var packed bytes.Buffer
		packer, _ := flate.NewWriter(&packed, flate.DefaultCompression) // the level is valid
		if json.NewEncoder(packer).Encode(tables) != nil || packer.Close() != nil || packed.Len() > maxPackedTypes {
			return nil
		}

		return packed.Bytes()
	})}
}

// pack returns nil if there are none, or too many.
func (k knownTypes) pack() []byte {
	if len(k.tables) == 0 {
		return nil
	}

	return k.packed()
}

func unpackTypes(packed []byte) (k knownTypes, err error) {
	const greatestRatio = 1032 // of deflate
	if k.packed = func() []byte { return packed }; len(packed) > 0 {
		err = json.NewDecoder(io.LimitReader(flate.NewReader(bytes.NewReader(packed)), greatestRatio*maxPackedTypes)).Decode(&k.tables)
	}

	return k, err
}

func (c *Config) watchesTypes() bool {
	return c.Consume != "snapshot" && cdc.Converted.Stops(c.Consume, c.OnRewrite)
}

func (r *reader) typesOf(tables []*capture.Table) map[string]capture.ColumnTypes {
	types := map[string]capture.ColumnTypes{}
	for _, table := range tables {
		types[r.conn.Fold(table.Name).String()] = table.Types()
	}

	return types
}

// readMissingTypes asks the catalog for the tables that the position lacks. The caller reads target afterwards.
func (r *reader) readMissingTypes(ctx context.Context) error {
	if !r.config.watchesTypes() {
		r.next.types = knownTypes{} // they would get out of date
		return nil
	}

	listed, err := r.listTables(ctx)
	if err != nil {
		return err
	}

	listed = slices.DeleteFunc(listed, func(t capture.Listed) bool {
		return !t.HasRows() || r.next.types.tables[r.conn.Fold(t.Name).String()] != nil
	})
	tables, err := r.conn.ReadTables(ctx, lists.Map(listed, func(t capture.Listed) binlog.Name { return r.conn.Fold(t.Name) }))
	r.typesAtTarget = r.typesOf(tables)
	return err
}

// confirmTypes takes the types of the catalog once the log has shown that they still hold.
func (r *reader) confirmTypes() {
	if len(r.typesAtTarget) > 0 && r.next.history.Contains(r.target) {
		r.next.types, r.typesAtTarget = r.next.types.with(r.typesAtTarget), nil
	}
}

func (r *reader) setTypes(table binlog.Name, types capture.ColumnTypes) {
	if name := table.String(); !maps.Equal(r.transaction.types.tables[name], types) {
		r.transaction.types = r.transaction.types.with(map[string]capture.ColumnTypes{name: types})
	}
}

// noteLoggedTypes takes the types of a table from its rows.
func (r *reader) noteLoggedTypes(name binlog.Name, logged *table) {
	if !r.config.watchesTypes() {
		return
	}

	types := capture.ColumnTypes{}
	for i, column := range logged.description.Columns {
		typ := binlog.ColumnType{Native: column.Native, IsNotNull: !column.Nullable}
		if charset := logged.columns[i].Charset; charset != nil {
			typ.Charset = charset.Name
		}

		types[strings.ToLower(column.Name)] = typ
	}

	r.setTypes(name, types)
}

// fillsRows reports whether the existing rows get a value other than NULL.
func fillsRows(added binlog.AddedColumn) bool {
	return added.Type.IsNotNull || added.Default.Kind != binlog.DefaultMissing && added.Default.Kind != binlog.DefaultNull
}

// followTypes reports a statement that may have changed stored values.
func (r *reader) followTypes(entry *capture.Entry) error {
	if !r.config.watchesTypes() {
		return nil
	}

	if altered := entry.Statement.Alteration; altered != nil && r.isOurs(altered.Table) {
		name := altered.Table.String()
		types, conversion := r.transaction.types.tables[name].After(altered, entry.Session)
		if at := slices.IndexFunc(altered.Added, fillsRows); at >= 0 && cdc.FollowsColumns(r.spec) {
			conversion = "column " + altered.Added[at].Name + " was added with a default"
		}

		if conversion != "" && !r.wasCopiedLater(altered.Table) {
			return r.reportRewrite(cdc.Converted, "may have changed values of "+name+", since "+conversion)
		}

		r.setTypes(altered.Table, types)
		delete(r.typesAtTarget, name)
	}

	for _, effect := range entry.Statement.Effects {
		if effect.Kind == binlog.Drop {
			r.setTypes(effect.Table, nil)
			delete(r.typesAtTarget, effect.Table.String())
		}
	}

	return nil
}
