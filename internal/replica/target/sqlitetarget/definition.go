package sqlitetarget

import (
	"slices"

	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
	"github.com/mqbridge/mqb/internal/text/sqllex"
)

// phrase is a part of a statement. Each element is a token or a group in parentheses, with the spaces and comments before it.
type phrase []word

type word struct{ space, text string }

func (p phrase) String() string {
	return sqltarget.JoinEach(p, "", func(w word) string { return w.space + w.text })
}

// splitList returns the phrases between the commas of a text.
func splitList(text string) []phrase {
	list := []phrase{nil}
	depth, start, end := 0, 0, 0
	for token := range sqllex.SQLite.Tokens(text) {
		if depth == 0 {
			start = token.From
		}

		switch token.Text {
		case "(":
			depth++
		case ")":
			depth--
		}

		switch {
		case depth != 0:
		case token.Text == ",":
			list, end = append(list, nil), token.To
		default:
			list[len(list)-1], end = append(list[len(list)-1], word{text[end:start], text[start:token.To]}), token.To
		}
	}

	return list
}

// isAt reports whether one of some keywords is at a position.
func (p phrase) isAt(at int, keywords ...string) bool {
	return at >= 0 && at < len(p) && sqltarget.ContainsName(keywords, p[at].text)
}

// without removes a constraint that begins with two keywords, with its name and its options.
func (p phrase) without(first, second string) phrase {
	for start := range p {
		if !p.isAt(start, first) || !p.isAt(start+1, second) {
			continue
		}

		end := start + 2
		for p.isAt(end, "ASC", "DESC", "ON", "CONFLICT", "AUTOINCREMENT") || end < len(p) && (p.isAt(end-1, "CONFLICT") || p[end].text[0] == '(') {
			end++
		}

		if p.isAt(start-2, "CONSTRAINT") {
			start -= 2
		}

		return slices.Concat(p[:start], p[end:])
	}

	return p
}

// withType returns the definition of a column with another type.
func (p phrase) withType(typ string) phrase {
	end := 1
	for end < len(p) && !p.isAt(end, "CONSTRAINT", "PRIMARY", "NOT", "NULL", "UNIQUE", "CHECK", "DEFAULT", "COLLATE", "REFERENCES", "GENERATED", "AS") {
		end++
	}

	return slices.Concat(p[:1], phrase{{" ", typ + " "}}, p[end:])
}

// tableDefinition is a CREATE TABLE.
type tableDefinition struct {
	// items has the columns, and then the constraints.
	items, options []phrase
}

// parseDefinition returns nil unless the statement creates an ordinary table.
func parseDefinition(create string) *tableDefinition {
	list := splitList(create)
	at := slices.IndexFunc(list[0], func(w word) bool { return w.text[0] == '(' })
	if at < 0 || !list[0].isAt(1, "TABLE") {
		return nil
	}

	body := list[0][at].text
	list[0] = list[0][at+1:]
	return &tableDefinition{items: slices.DeleteFunc(splitList(body[1:len(body)-1]), phrase.isEmpty), options: list}
}

func (p phrase) isEmpty() bool { return len(p) == 0 }

// setKey replaces the primary key.
func (d *tableDefinition) setKey(key []string) {
	for i, item := range d.items {
		d.items[i] = item.without("PRIMARY", "KEY")
	}

	d.items = slices.DeleteFunc(d.items, phrase.isEmpty)
	if len(key) > 0 {
		d.items = append(d.items, phrase{{" ", "PRIMARY KEY (" + sqltext.SQLite.QuoteNames(key...) + ")"}})
	} else {
		d.removeOption("WITHOUT")
	}
}

func (d *tableDefinition) hasOption(keyword string) bool {
	return slices.ContainsFunc(d.options, func(option phrase) bool { return option.isAt(0, keyword) })
}

func (d *tableDefinition) removeOption(keyword string) {
	d.options = slices.DeleteFunc(d.options, func(option phrase) bool { return option.isAt(0, keyword) })
}

// String returns what follows the table's name.
func (d *tableDefinition) String() string {
	return "(" + sqltarget.JoinEach(d.items, ",", phrase.String) + ")" + sqltarget.JoinEach(d.options, ",", phrase.String)
}
