package binlog

import "strconv"

// Clauses are the details of an Item or a table, for a reader that writes them in another dialect.
type Clauses struct {
	Default, OnUpdate, Generated, Check *Expression
	// Parts are those of an index or a key.
	Parts   []IndexPart
	Comment string

	IsAutoIncrement, IsInvisible, IsPartitioned bool
}

// IndexPart is a column or an expression of an index.
type IndexPart struct {
	Expression
	// Prefix is the indexed length, or 0 for all.
	Prefix       int
	IsDescending bool
}

// ParseClauses reads the Text of an Item, or the options of a whole CREATE TABLE. It leaves out a check that isn't enforced.
func ParseClauses(text string) (c Clauses) {
	for p := (&parser{tokens: tokenize(text, Session{})}); len(p.tokens) > 0; {
		switch {
		case p.accept("DEFAULT", "CHARSET"):
		case p.accept("DEFAULT"):
			c.Default = new(p.operand())
		case p.accept("ON", "UPDATE"):
			c.OnUpdate = new(p.operand())
		case p.accept("ALWAYS", "AS"):
			c.Generated = new(p.operand())
		case p.accept("CHECK"):
			c.Check = new(p.operand())
		case p.accept("NOT", "ENFORCED"):
			c.Check = nil
		case p.accept("KEY") && p.skipTo("("):
			c.Parts = p.group().indexParts()
		case p.accept("COMMENT"):
			p.accept("=")
			c.Comment = shownEscapes.Replace(p.next().text)
		case p.accept("AUTO_INCREMENT"):
			c.IsAutoIncrement = true
		case p.accept("INVISIBLE"):
			c.IsInvisible = true
		case p.accept("PARTITION"):
			c.IsPartitioned = true
		default:
			p.skip()
		}
	}

	return c
}

func (p *parser) indexParts() (parts []IndexPart) {
	for _, text := range p.list() {
		part := IndexPart{Expression: text.operand()}
		if text.peek().is("(") {
			part.Prefix, _ = strconv.Atoi(text.group().next().text)
		}

		if part.IsDescending = text.accept("DESC"); len(text.tokens) > 0 {
			part.Expression = Expression{}
		}

		parts = append(parts, part)
	}

	return parts
}
