package binlog

import (
	"slices"
	"strings"
)

// Alteration is what a statement does to the columns, indexes and partitions of a table. Names are spelled as in the
// statement, and the server ignores their case.
type Alteration struct {
	Table    Name
	Added    []AddedColumn
	Renamed  []Rename
	Modified []ModifiedColumn
	// ModifiesAll is for CONVERT TO, which gives all texts the Charset.
	ModifiesAll  bool
	Charset      string
	Partitioning Partitioning
	// NewDefaults has the columns of ALTER COLUMN.
	Dropped, NewDefaults, DroppedIndexes []string
	// DroppedConstraints may be foreign keys.
	DroppedConstraints []string
	// Rewrite says why values may change in a way that the types of the columns don't show, or is "".
	Rewrite string
}

// AddedColumn is a column of ADD COLUMN.
type AddedColumn struct {
	Name    string
	Type    ColumnType
	Default Default
}

// ModifiedColumn is a column that gets a new definition, under its new name.
type ModifiedColumn struct {
	Name        string
	Type        ColumnType
	IsGenerated bool
}

// Rename is a new name for a column.
type Rename struct{ From, To string }

// Default is what a new column has in the existing rows.
type Default struct {
	Kind DefaultKind `json:"kind,omitempty"`
	Text string      `json:"text,omitempty"`
}

// DefaultKind says how a statement gives a Default.
type DefaultKind int

// The kinds of defaults.
const (
	DefaultUnknown DefaultKind = iota // computed, or in a form that isn't read here
	DefaultMissing                    // NULL, or the zero of the type
	DefaultNull
	DefaultNumber // digits, perhaps with a minus and a point
	DefaultText
)

const changedKey = "its primary key was changed"

// parsePart reads one of the parts between the commas of ALTER TABLE.
func (a *Alteration) parsePart(p *parser) {
	switch {
	case p.accept("ADD"):
		a.parseAdd(p)
	case p.accept("DROP"):
		a.parseDrop(p)
	case p.accept("RENAME", "COLUMN"):
		from := p.column()
		p.accept("TO")
		a.Renamed = append(a.Renamed, Rename{from, p.column()})
	case p.accept("RENAME", "INDEX"), p.accept("RENAME", "KEY"):
		a.dropIndex(p.column())
	case p.accept("CHANGE"):
		rename := Rename{p.column(), p.column()}
		a.Renamed = append(a.Renamed, rename)
		a.modify(rename.To, p)
	case p.accept("MODIFY"):
		a.modify(p.column(), p)
	case p.accept("ALTER"):
		a.NewDefaults = append(a.NewDefaults, p.column())
	case p.accept("CONVERT", "TO"):
		a.ModifiesAll, a.Charset = true, p.parseAttributes("").Charset
	case p.accept("REORGANIZE") && p.has("IN"): // the server deletes the rows that no new list has
		a.Rewrite = "its partitions got other lists of values"
	case p.skipTo("ENGINE"):
		if p.skipAny("ENGINE", "="); !strings.EqualFold(p.peek().text, "InnoDB") {
			a.Rewrite = "it got another engine"
		}
	}
}

// column reads the name of a column, which may have that of its table before it.
func (p *parser) column() string {
	p.accept("COLUMN")
	_ = p.accept("IF", "EXISTS") || p.accept("IF", "NOT", "EXISTS")
	if path := p.path(); len(path) > 0 {
		return path[len(path)-1]
	}

	return ""
}

// isComputed reports whether the server calculates the values of a column with the remaining definition.
func (p *parser) isComputed() bool { return p.has("AS", "AUTO_INCREMENT", "SERIAL") }

func (a *Alteration) modify(column string, definition *parser) {
	a.Modified = append(a.Modified, ModifiedColumn{column, definition.parseType(), definition.has("AS")})
	if definition.isComputed() { // AUTO_INCREMENT may replace 0 and NULL
		a.Rewrite = "column " + column + " got a definition that computes values"
	}
}

func (a *Alteration) dropIndex(name string) {
	if a.DroppedIndexes = append(a.DroppedIndexes, name); strings.EqualFold(name, "PRIMARY") {
		a.Rewrite = changedKey
	}
}

func (a *Alteration) parseDrop(p *parser) {
	switch {
	case p.accept("PRIMARY"):
		a.Rewrite = changedKey
	case p.accept("SYSTEM", "VERSIONING"):
		a.Rewrite = "its history was removed"
	case p.accept("INDEX"), p.accept("KEY"):
		a.dropIndex(p.column())
	case p.accept("CONSTRAINT"):
		name := p.column()
		a.dropIndex(name)
		a.DroppedConstraints = append(a.DroppedConstraints, name)
	case p.accept("FOREIGN", "KEY"):
		a.DroppedConstraints = append(a.DroppedConstraints, p.column())
	case !p.peek().is("CHECK", "PARTITION"):
		a.Dropped = append(a.Dropped, p.column())
	}
}

func (a *Alteration) parseAdd(p *parser) {
	switch {
	case p.has("PRIMARY"):
		a.Rewrite = changedKey
	case p.has("VERSIONING"):
		a.Rewrite = "it got system versioning"
	}

	p.accept("COLUMN")
	p.accept("IF", "NOT", "EXISTS")
	definitions := []*parser{p}
	if all := p.tokens; p.peek().is("(") {
		p.skip()
		p.tokens = all[1:max(1, len(all)-len(p.tokens)-1)]
		definitions = p.list()
	}

	for _, definition := range definitions {
		if !definition.peek().is("INDEX", "KEY", "UNIQUE", "PRIMARY", "FOREIGN", "FULLTEXT", "SPATIAL", "CONSTRAINT", "CHECK", "PARTITION") {
			a.Added = append(a.Added, AddedColumn{definition.column(), definition.parseType(), definition.parseDefault()})
		}
	}
}

// afterDefault are the words that end a default. Others may continue an expression.
var afterDefault = []string{"NOT", "NULL", "COMMENT", "AFTER", "FIRST", "UNIQUE", "CHECK", "COLLATE", "VISIBLE", "INVISIBLE", "ON"}

// parseDefault reads the definition of a column.
func (p *parser) parseDefault() Default {
	if p.isComputed() {
		return Default{}
	}

	if !p.skipTo("DEFAULT") {
		return Default{Kind: DefaultMissing}
	}

	p.next()
	isEnclosed := p.accept("(")
	literal := p.parseLiteral()
	if isEnclosed && !p.accept(")") || len(p.tokens) > 0 && !p.peek().is(afterDefault...) || p.has("DEFAULT") {
		return Default{}
	}

	return literal
}

func (p *parser) parseLiteral() Default {
	switch first := p.peek(); {
	case p.accept("NULL"):
		return Default{Kind: DefaultNull}
	case p.accept("TRUE"):
		return Default{DefaultNumber, "1"}
	case p.accept("FALSE"):
		return Default{DefaultNumber, "0"}
	case first.quote == '\'', first.quote == '"' && !p.session.ansiQuotes:
		if p.next(); strings.Contains(first.text, `\`) || first.text == "" && p.session.mayHaveEmptyNull {
			return Default{}
		}

		return Default{DefaultText, first.text}
	}

	number := ""
	if p.accept("-") {
		number = "-"
	}

	parts := []token{p.next()}
	if number += parts[0].text; p.accept(".") {
		parts = append(parts, p.next())
		number += "." + parts[1].text
	}

	if slices.ContainsFunc(parts, func(t token) bool { return t.quote != 0 || t.text == "" || strings.Trim(t.text, "0123456789") != "" }) {
		return Default{}
	}

	return Default{DefaultNumber, number}
}
