package binlog

import (
	"encoding/hex"
	"regexp"
	"strings"
)

// Expression is a default, a check or the like, as SHOW CREATE TABLE prints it.
type Expression struct {
	// Op is one of the constants below, an operator such as "<=" or "is null", or a function such as "abs()". It is in lower case.
	Op string
	// Text is the name of a column, or the value of a literal.
	Text string
	Args []Expression
}

// The kinds of expressions without Args.
const (
	OpUnknown = ""
	OpColumn  = "column"
	OpNull    = "null"
	OpNumber  = "number"
	OpText    = "text"
	OpBytes   = "bytes"
	OpBits    = "bits"
)

func operation(op string, args ...Expression) Expression { return Expression{Op: op, Args: args} }

// group takes the next parentheses, and returns a parser for their content.
func (p *parser) group() *parser {
	rest := p.tokens
	p.skip()
	if taken := rest[:len(rest)-len(p.tokens)]; len(taken) > 1 && taken[len(taken)-1].is(")") {
		return &parser{tokens: taken[1 : len(taken)-1]}
	}

	return &parser{}
}

// expression takes all remaining tokens.
func (p *parser) expression() Expression {
	parsed := p.chain(func() Expression { return p.chain(p.comparison, "and") }, "or")
	if len(p.tokens) > 0 {
		return Expression{}
	}

	return parsed
}

func (p *parser) chain(operand func() Expression, operators ...string) Expression {
	left := operand()
	for p.peek().is(operators...) {
		left = operation(strings.ToLower(p.next().text), left, operand())
	}

	return left
}

func (p *parser) comparison() Expression {
	if p.accept("not") {
		return operation("not", p.comparison())
	}

	left := p.membership()
	for {
		if signs := p.acceptOne("< >", "< =", "> =", "=", "<", ">"); signs != "" {
			left = operation(strings.ReplaceAll(signs, " ", ""), left, p.membership())
		} else if test := p.acceptOne("is null", "is not null"); test != "" {
			left = operation(test, left)
		} else {
			return left
		}
	}
}

// membership reads at most one IN or BETWEEN. The servers don't agree on the order of several.
func (p *parser) membership() Expression {
	left := p.sum()
	switch operator := p.acceptOne("in", "not in", "between", "not between"); operator {
	case "":
		return left
	case "in", "not in":
		return operation(operator, append([]Expression{left}, p.arguments()...)...)
	default:
		if low := p.sum(); p.accept("and") {
			return operation(operator, left, low, p.sum())
		}
	}

	return Expression{}
}

// acceptOne returns the first phrase that comes next, or "".
func (p *parser) acceptOne(phrases ...string) string {
	for _, phrase := range phrases {
		if p.accept(strings.Fields(phrase)...) {
			return phrase
		}
	}

	return ""
}

func (p *parser) arguments() (args []Expression) {
	for _, part := range p.group().list() {
		args = append(args, part.expression())
	}

	return args
}

func (p *parser) sum() Expression {
	return p.chain(func() Expression { return p.chain(p.operand, "*") }, "+", "-")
}

func (p *parser) operand() Expression {
	if p.peek().is("(") {
		return p.group().expression()
	}

	switch first := p.next(); {
	case first.quote == '`':
		return Expression{Op: OpColumn, Text: first.text}
	case first.is("-"):
		return negate(p.operand())
	case first.is("!"):
		return operation("not", p.operand())
	case first.quote == 0 && p.peek().is("("):
		return operation(strings.ToLower(first.text)+"()", p.arguments()...)
	case first.is("CURRENT_TIMESTAMP"):
		return operation("current_timestamp()")
	default:
		return p.literal(first)
	}
}

func negate(value Expression) Expression {
	if value.Op == OpNumber && value.Text[0] != '-' {
		return Expression{Op: OpNumber, Text: "-" + value.Text}
	}

	return operation("-", Expression{Op: OpNumber, Text: "0"}, value)
}

var (
	shownEscapes = strings.NewReplacer(`\\`, `\`, `\'`, `'`, `\0`, "\x00", `\n`, "\n", `\r`, "\r", `\Z`, "\x1a")
	shownNumber  = regexp.MustCompile(`^\d+(\.\d+)?(e-?\d+)?$`)
)

func (p *parser) literal(first token) Expression {
	switch {
	case first.quote == '\'':
		return Expression{Op: OpText, Text: shownEscapes.Replace(first.text)}
	case first.quote != 0:
		return Expression{}
	case p.peek().quote == '\'':
		return prefixedLiteral(first, shownEscapes.Replace(p.next().text))
	case first.is("NULL"):
		return Expression{Op: OpNull}
	case first.is("true"):
		return Expression{Op: OpNumber, Text: "1"}
	case first.is("false"):
		return Expression{Op: OpNumber, Text: "0"}
	case strings.HasPrefix(first.text, "0x"):
		return prefixedLiteral(token{text: "x"}, first.text[2:])
	}

	number := first.text
	for p.peek().is(".") || strings.HasSuffix(number, "e") && p.peek().is("-") {
		number += p.next().text + p.next().text
	}

	if !shownNumber.MatchString(number) {
		return Expression{}
	}

	return Expression{Op: OpNumber, Text: number}
}

func prefixedLiteral(prefix token, text string) Expression {
	isASCII := !strings.ContainsFunc(text, func(char rune) bool { return char >= 0x80 })
	switch data, err := hex.DecodeString(text); {
	case prefix.is("x") && err == nil:
		return Expression{Op: OpBytes, Text: string(data)}
	case prefix.is("b"):
		return Expression{Op: OpBits, Text: text}
	case prefix.is("_utf8", "_utf8mb3", "_utf8mb4"), prefix.is("_ascii", "_latin1", "_cp850") && isASCII:
		return Expression{Op: OpText, Text: text}
	}

	return Expression{}
}
