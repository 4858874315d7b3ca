package expr

import (
	"slices"
	"strings"

	"github.com/expr-lang/expr/ast"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// This file evaluates expressions for a part of a row, such as a delete that has only its key.

// Reads returns what the filter reads.
func (f *Filter) Reads() Origin { return f.reads }

// Reads returns what the expression reads.
func (x *Expression) Reads() Origin { return x.reads }

// Outcomes returns the results that message i may have, if only some of its values can be trusted. For
// example, "id > 5 and paid" can't match the id 3, whatever paid is. An error counts as no match.
func (f *Filter) Outcomes(b *message.Batch, i int, isKnown func(*Origin) bool) (mayMatch, mayMiss bool) {
	in := evalInput{b: b, i: i, payload: strings.TrimSpace(stringView(b.Payload(i)))}
	if !strings.HasPrefix(in.payload, "{") || !jsontext.Valid(bytesOf(in.payload)) {
		in.payload = "{}"
	}

	possible := f.outcomes()(in, isKnown)

	return possible&mayBeTrue != 0, possible != mayBeTrue
}

// outcomes is a set of results of a condition.
type outcomes uint8

const (
	mayBeTrue outcomes = 1 << iota
	mayBeFalse
	mayFail
)

type outcomesFunc func(in evalInput, isKnown func(*Origin) bool) outcomes

// compileOutcomes parses a valid filter again, because the compiler rewrites trees.
func compileOutcomes(expression string, numeric numericFields) outcomesFunc {
	root, _ := (&expressionParser{source: expression}).parseAll()
	return (&expressionCompiler{source: expression, numeric: numeric}).outcomesOf(root)
}

func (c *expressionCompiler) outcomesOf(n ast.Node) outcomesFunc {
	yes, no := &ast.BoolNode{Value: true}, &ast.BoolNode{}
	switch n := n.(type) {
	case *ast.ConditionalNode:
		return c.outcomesOfChoice(n.Cond, n.Exp1, n.Exp2)
	case *ast.UnaryNode:
		if n.Operator == "not" {
			return c.outcomesOfChoice(n.Node, no, yes)
		}
	case *ast.BinaryNode:
		switch n.Operator {
		case "and":
			return c.outcomesOfChoice(n.Left, n.Right, no)
		case "or":
			return c.outcomesOfChoice(n.Left, yes, n.Right)
		}
	}

	reads, eval := originOf(n), c.compileValue(n)

	return func(in evalInput, isKnown func(*Origin) bool) outcomes {
		if !isKnown(&reads) {
			return mayBeTrue | mayBeFalse | mayFail
		}

		switch v, err := eval(in); {
		case err != nil || v.kind != isBool:
			return mayFail
		case v.truth:
			return mayBeTrue
		}

		return mayBeFalse
	}
}

func (c *expressionCompiler) outcomesOfChoice(condition, yes, no ast.Node) outcomesFunc {
	decide, ifTrue, ifFalse := c.outcomesOf(condition), c.outcomesOf(yes), c.outcomesOf(no)

	return func(in evalInput, isKnown func(*Origin) bool) outcomes {
		decided := decide(in, isKnown)
		possible := decided & mayFail
		if decided&mayBeTrue != 0 {
			possible |= ifTrue(in, isKnown)
		}

		if decided&mayBeFalse != 0 {
			possible |= ifFalse(in, isKnown)
		}

		return possible
	}
}

// Partial compiles a variant in which a field that fails is null. That holds for the fields of {…}, also
// within merge([…]).
func (x *Expression) Partial() *Expression {
	root, _ := (&expressionParser{source: x.source, mayAssign: true}).parseAll()
	partial := *x
	partial.emit = (&expressionCompiler{source: x.source}).emitPartial(root)

	return &partial
}

func (c *expressionCompiler) emitPartial(n ast.Node) emitFunc {
	switch n := n.(type) {
	case *ast.MapNode:
		if !lineageOf(n).IsOpen {
			return emitMerged(lists.Map(n.Pairs, c.emitFieldOrNull))
		}
	case *ast.CallNode:
		if objects, ok := mergedObjects(n); ok {
			return emitMerged(lists.Map(objects, c.emitPartial))
		}
	}

	return c.compileEmit(n)
}

// emitFieldOrNull emits an object with one field.
func (c *expressionCompiler) emitFieldOrNull(n ast.Node) emitFunc {
	pair := n.(*ast.PairNode)
	name, emit := []byte(pair.Key.(*ast.StringNode).Value), c.compileEmit(pair.Value)

	return func(dst []byte, in evalInput) ([]byte, error) {
		dst = append(jsontext.AppendString(append(dst, '{'), name), ':')
		if out, err := emit(dst, in); err == nil {
			return append(out, '}'), nil
		}

		return append(dst, "null}"...), nil
	}
}

// emitMerged emits the fields of several objects as one. The last field of a name wins.
func emitMerged(objects []emitFunc) emitFunc {
	return func(dst []byte, in evalInput) ([]byte, error) {
		start, seen := len(dst), map[string]bool{}
		for _, emit := range slices.Backward(objects) {
			object, err := emit(nil, in)
			if err != nil {
				return dst, err
			}

			for members, _ := jsontext.NewMembers(object); members.Next(); seen[string(members.Name)] = true {
				if !seen[string(members.Name)] {
					dst = append(append(append(append(dst, `,"`...), members.Name...), `":`...), members.Value...)
				}
			}
		}

		return jsontext.CloseObject(dst, start), nil
	}
}
