package binlog

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/text/sqllex"
)

// Definition is the result of SHOW CREATE TABLE.
type Definition struct {
	Items []Item
	// Charset, Collation and AutoIncrement are options of the table. Each may be "".
	Charset, Collation, AutoIncrement string
	// Options is the text of all options, and Partitioning that of the clause PARTITION BY.
	Options, Partitioning string
}

// ItemKind says what an Item defines.
type ItemKind int

// The kinds of items.
const (
	ItemOther ItemKind = iota // such as the primary key
	ItemColumn
	ItemIndex
	ItemCheck
	ItemForeignKey
)

// Item is a column, an index or a constraint of a Definition.
type Item struct {
	Kind ItemKind
	Name string
	// Text is the server's, and can follow ALTER TABLE … ADD.
	Text string
	// Uses has the other columns of its table that it names.
	Uses        []string
	IsGenerated bool

	// A foreign key refers to the ParentColumns of Parent. Actions is the text after them.
	Parent        Name
	ParentColumns []string
	Actions       string
}

// ParseDefinition reads what SHOW CREATE TABLE says about a table of a schema. The session must quote
// all names with backticks, as it does by default.
func ParseDefinition(create, schema string) (d Definition) {
	texts, options := splitItems(create)
	for _, text := range texts {
		d.Items = append(d.Items, parseItem(strings.TrimSpace(text), schema))
	}

	d.Options, d.Partitioning, _ = strings.Cut(options, "\n")
	for p := (&parser{tokens: tokenize(options, Session{})}); len(p.tokens) > 0 && !p.peek().is("PARTITION"); p.next() {
		switch {
		case p.accept("CHARSET", "="):
			d.Charset = p.peek().text
		case p.accept("COLLATE", "="):
			d.Collation = p.peek().text
		case p.accept("AUTO_INCREMENT", "="):
			d.AutoIncrement = p.peek().text
		}
	}

	return d
}

// Find returns the item of a kind with a name, or nil.
func (d Definition) Find(kind ItemKind, name string) *Item {
	i := slices.IndexFunc(d.Items, func(item Item) bool { return item.Kind == kind && strings.EqualFold(item.Name, name) })
	if i < 0 {
		return nil
	}

	return &d.Items[i]
}

// splitItems returns the texts between the commas of the first parentheses, and the text after them.
func splitItems(create string) (items []string, rest string) {
	depth, start := 0, 0
	for next := range sqllex.MySQL.Tokens(create) {
		switch i := next.From; create[i] {
		case '(':
			if depth++; depth == 1 {
				start = i + 1
			}
		case ',':
			if depth == 1 {
				items, start = append(items, create[start:i]), i+1
			}
		case ')':
			if depth--; depth == 0 {
				return append(items, create[start:i]), create[i+1:]
			}
		}
	}

	return items, ""
}

func parseItem(text, schema string) Item {
	item := Item{Text: text}
	p := &parser{tokens: tokenize(text, Session{}), schema: schema}
	p.skipAny("UNIQUE", "FULLTEXT", "SPATIAL", "VECTOR")
	switch {
	case p.peek().quote == '`':
		item.Kind, item.Name = ItemColumn, p.next().text
		item.IsGenerated = p.has("GENERATED")
	case p.accept("KEY"):
		item.Kind, item.Name = ItemIndex, p.next().text
	case p.accept("CONSTRAINT"):
		if item.Kind, item.Name = ItemCheck, p.next().text; p.accept("FOREIGN") {
			item.Kind = ItemForeignKey
		}
	}

	item.Uses = p.quotedNames("REFERENCES", "PARSER")
	if item.Kind == ItemForeignKey && p.accept("REFERENCES") {
		item.Parent = p.table()
		item.ParentColumns = p.quotedNames(")")
		item.Actions = text[strings.LastIndexByte(text, ')')+1:]
	}

	return item
}

// quotedNames reads up to one of some keywords or signs.
func (p *parser) quotedNames(until ...string) (names []string) {
	for len(p.tokens) > 0 && !p.peek().is(until...) {
		if next := p.next(); next.quote == '`' && !slices.Contains(names, next.text) {
			names = append(names, next.text)
		}
	}

	return names
}
