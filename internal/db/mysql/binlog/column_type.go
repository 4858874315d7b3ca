package binlog

import (
	"cmp"
	"strconv"
	"strings"
)

// ColumnType is the part of a column's definition that limits its values.
type ColumnType struct {
	// Native has the form of COLUMN_TYPE in information_schema.
	Native string `json:"type"`
	// Charset is "" for other types than texts, and if a statement leaves it to the table.
	Charset   string `json:"charset,omitempty"`
	IsNotNull bool   `json:"not_null,omitempty"`
}

var typeSynonyms = map[string]string{
	"bool": "tinyint", "boolean": "tinyint", "int1": "tinyint", "int2": "smallint", "int3": "mediumint", "middleint": "mediumint",
	"int4": "int", "integer": "int", "int8": "bigint", "serial": "bigint unsigned", "dec": "decimal", "numeric": "decimal", "fixed": "decimal",
	"float4": "float", "float8": "double", "real": "double", "character": "char", "nchar": "char", "nvarchar": "varchar", "long": "mediumtext",
}

// parseType reads the definition of a column, and leaves the parser where it is.
func (p *parser) parseType() ColumnType {
	rest := *p
	rest.accept("NATIONAL")
	name := strings.ToLower(rest.next().text)
	switch name = cmp.Or(typeSynonyms[name], name); {
	case rest.accept("VARYING"):
		name = "varchar"
	case rest.accept("VARBINARY"):
		name = "mediumblob"
	}

	rest.accept("PRECISION")
	arguments := rest.parseArguments()
	switch bits, err := strconv.Atoi(arguments); {
	case name == "float" && err == nil:
		if bits > 24 {
			name = "double"
		}
	case arguments != "":
		name += "(" + arguments + ")"
	case name == "char", name == "binary":
		name += "(1)"
	}

	if rest.peek().is("UNSIGNED", "ZEROFILL") {
		name += " unsigned"
	}

	return rest.parseAttributes(name)
}

func (p *parser) parseArguments() string {
	var arguments strings.Builder
	for isOpen := p.accept("("); isOpen && len(p.tokens) > 0 && !p.accept(")"); {
		switch next := p.next(); {
		case next.quote == 0:
			arguments.WriteString(next.text)
		case p.session.noEscapes:
			arguments.WriteString("'" + labelEscaper.Replace(next.text) + "'")
		default:
			arguments.WriteString("'" + quoteEscaper.Replace(next.text) + "'")
		}
	}

	return arguments.String()
}

// quoteEscaper is for a text that has its other escapes still.
var quoteEscaper = strings.NewReplacer(`\\`, `\\`, `\'`, `''`, `'`, `''`)

func (p *parser) parseAttributes(native string) ColumnType {
	typ := ColumnType{Native: native}
	for len(p.tokens) > 0 {
		switch {
		case p.accept("NOT", "NULL"), p.accept("PRIMARY"):
			typ.IsNotNull = true
		case p.accept("CHARACTER", "SET"), p.accept("CHARSET"), p.accept("COLLATE"):
			charset, _, _ := strings.Cut(strings.ToLower(p.next().text), "_")
			typ.Charset = cmp.Or(typ.Charset, charset)
		default:
			p.skip()
		}
	}

	return typ
}
