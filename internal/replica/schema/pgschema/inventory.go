// Package pgschema compares the schemas of two PostgreSQL databases, and brings the schema of a sync's target up to date.
//
// Each side is read into an Inventory, with a fixed number of queries. All names in it are qualified and quoted, so that
// neither the search path nor the keywords of a version change a text. If two texts still differ, the target parses both.
package pgschema

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// The kinds that code refers to. The others are named as by pg_identify_object.
const (
	KindSchema           = "schema"
	KindTable            = "table"
	KindView             = "view"
	KindMaterializedView = "materialized view"
	KindSequence         = "sequence"
	KindColumn           = "column"
	KindIndex            = "index"
	KindConstraint       = "constraint"
	KindTrigger          = "trigger"
	KindType             = "type"
	KindDomainConstraint = "domain constraint"
	KindSetting          = "setting"
	// KindRows is the content of a table that no sync carries.
	KindRows = "content of table"
)

// Address is how pg_depend and the archives of pg_dump name an object. Number is a column's number.
type Address struct {
	Class, OID uint32
	Number     int
}

// Key names an object on both sides. It is what users read, so it has few quotes.
type Key string

// Object is anything in a database that has a definition.
type Object struct {
	Address
	Kind string
	// Identity names it in SQL, such as `"audit" on "public"."orders"`. Schema and Name are not quoted, and may be empty.
	Identity, Schema, Name string
	// Properties are compared, and Facts are not. Both leave out what is empty or false.
	Properties, Facts map[string]string

	// Parent is the relation or the domain of which it is one of the Members.
	Parent  *Object   `json:"-"`
	Members []*Object `json:"-"`
	// Needs has the objects on which it depends. An extension stands for its objects.
	Needs []*Object `json:"-"`

	key Key
	// parsed has some Properties as the target writes them. A text that the target has refused is empty.
	parsed map[string]string
}

// Key returns the kind and the name, such as "trigger audit on public.orders".
func (o *Object) Key() Key { return o.key }

func keyOf(kind, identity string) Key { return Key(kind + " " + unquote(identity)) }

// FullName is the name of a relation.
func (o *Object) FullName() db.Name { return db.Name{Schema: o.Schema, Table: o.Name} }

// Is reports whether a fact holds.
func (o *Object) Is(fact string) bool { return o.Facts[fact] != "" }

// Bases returns the tables from which a table inherits, or of which it is a partition.
func (o *Object) Bases() []*Object {
	if o.Properties["parents"] == "" {
		return nil
	}

	return slices.DeleteFunc(slices.Clone(o.Needs), func(needed *Object) bool { return needed.Kind != KindTable })
}

// Root returns the table that a sync reads for a partition, and otherwise the object itself.
func (o *Object) Root() *Object {
	if bases := o.Bases(); len(bases) == 1 && o.Properties["partition bound"] != "" {
		return bases[0].Root()
	}

	return o
}

// Inventory has the objects of a database, without those that come with the server or with an extension.
type Inventory struct {
	// Objects has each parent before its members, and columns in their order.
	Objects []*Object
	// Version is the major version of the server, and Role is the one that has read it.
	Version int
	Role    string

	byKey     map[Key]*Object
	byAddress map[Address]*Object
	// wholes has the object that an unlisted one is a part of.
	wholes map[Address]Address
}

// Find returns an object, or nil.
func (v *Inventory) Find(key Key) *Object { return v.byKey[key] }

// Table returns a table, or nil.
func (v *Inventory) Table(name db.Name) *Object {
	return v.Find(keyOf(KindTable, postgres.QuoteName(name)))
}

// At returns the object at an address, or nil. For a part, such as a default, an array type or the index of a key, it
// returns the whole.
func (v *Inventory) At(address Address) *Object {
	if found := v.byAddress[address]; found != nil {
		return found
	}

	address.Number = 0
	if whole, isPart := v.wholes[address]; isPart && v.byAddress[address] == nil {
		return v.At(whole)
	}

	return v.byAddress[address]
}

// remove takes out some objects with their members. What they need is pinned: it can't be dropped.
func (v *Inventory) remove(isRemoved func(*Object) bool) {
	removed := map[*Object]bool{}
	for _, object := range v.Objects {
		if removed[object.Parent] || isRemoved(object) {
			removed[object] = true
			delete(v.wholes, object.Address)
			if object.Parent != nil && strings.HasPrefix(object.Parent.Name, db.OwnPrefix) { // a staging table doesn't last
				continue
			}

			for _, needed := range object.Needs {
				needed.Facts["pinned"] = "true"
			}
		}
	}

	v.Objects = slices.DeleteFunc(v.Objects, func(object *Object) bool { return removed[object] })
	v.index()
}

func (v *Inventory) index() {
	v.byKey, v.byAddress = make(map[Key]*Object, len(v.Objects)), make(map[Address]*Object, len(v.Objects))
	for _, object := range v.Objects {
		v.byKey[object.key], object.Members = object, nil
		if object.Class != 0 {
			v.byAddress[object.Address] = object
		}

		if object.Parent != nil {
			object.Parent.Members = append(object.Parent.Members, object)
		}
	}
}
