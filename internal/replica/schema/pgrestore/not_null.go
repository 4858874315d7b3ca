package pgrestore

import (
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

func inheritsNotNull(column *object) bool {
	return slices.ContainsFunc(column.Parent.Bases(), func(base *object) bool {
		return slices.ContainsFunc(base.Members, func(other *object) bool { return other.Name == column.Name && has(other, "not null") })
	})
}

// notNullName returns the name that a restored dump would give the constraint, or "" if it has none.
func (p *plan) notNullName(column *object) string {
	switch {
	case p.Target.Version < 18 || !has(column, "not null"):
		return ""
	case has(column, "not null name"):
		return column.Properties["not null name"]
	}

	name := defaultName(column, "not_null")
	if name == column.Parent.Name+"_"+column.Name+"_not_null" {
		return name
	}

	earlier := filter(column.Parent.Members, func(other *object) bool {
		return has(other, "not null") && other.Number < column.Number && defaultName(other, "not_null") == name
	})
	if len(earlier) == 0 {
		return name
	}

	return defaultName(column, "not_null"+strconv.Itoa(len(earlier)))
}

// defaultName shortens the longer of the names of a table and a column until all fits, as the server does.
func defaultName(column *object, label string) string {
	const maxNameBytes = 63
	table, name := column.Parent.Name, column.Name
	for len(table)+len(name)+len(label)+2 > maxNameBytes {
		if len(table) > len(name) {
			table = table[:len(table)-1]
		} else {
			name = name[:len(name)-1]
		}
	}

	return strings.ToValidUTF8(table+"_"+name+"_"+label, "")
}

// nameNotNull renames the constraints that have the former name of a table or a column. Two may swap their names.
func (p *plan) nameNotNull(table *object) []string {
	var away, back []string
	for _, column := range table.Members {
		present, name := p.present(column), p.notNullName(column)
		if present == nil || name == "" || !mayAlter(present) || inheritsNotNull(column) || !has(present, "not null name") || present.Properties["not null name"] == name {
			continue
		}

		rename, spare := "ALTER TABLE "+table.Identity+" RENAME CONSTRAINT ", postgres.Quote(db.OwnPrefix+strconv.Itoa(column.Number))
		away = append(away, rename+postgres.Quote(present.Properties["not null name"])+" TO "+spare)
		back = append(back, rename+spare+" TO "+postgres.Quote(name))
	}

	return append(away, back...)
}
