package expr

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/expr-lang/expr/ast"
	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// Filter is a compiled yes-or-no expression over one message:
//
//	country == "DE" && amount > 100 and meta.kind not in ["test", "probe"]
//
// Names are fields of the JSON payload. meta.x is metadata, which is always a string.
// ${message:key} is a string too, and ${message:time} a number.
// If a field is compared with a number literal, strings such as "150" count as numbers.
// If the expression fails, the message does not match if one of its fields is missing,
// null, a list or an object. Otherwise Match returns the error. The result must be true or
// false, so a field alone (ok) needs a value in each message.
//
// Simple comparisons and arithmetic run as Go functions, which allocate nothing. All
// other expressions are programs. Immutable and safe for concurrent use.
type Filter struct {
	eval    evalFunc
	payload bool
	varies  bool
	fields  []programField
	warning *mixWarning

	reads    Origin
	literals comparedLiterals
	outcomes func() outcomesFunc
	guards   func() (match, miss deleteguard.Guard)
}

// CompileFilter compiles an expression.
func CompileFilter(expression string) (*Filter, error) {
	root, err := (&expressionParser{source: expression}).parseAll()
	if err != nil {
		return nil, err
	}

	switch root.(type) {
	case *ast.ConstantNode, *ast.StringNode, *ast.ArrayNode, *ast.MapNode:
		return nil, errors.New("expression: is not true or false: add a comparison such as amount > 100")
	}

	c := expressionCompiler{source: expression, numeric: numericFields{}, warning: new(mixWarning)}
	ast.Walk(&root, c.numeric)

	// The compiler rewrites the tree, so these come first.
	reads, literals := originOf(root), comparedLiterals{}
	ast.Walk(&root, literals)

	eval := c.compileValue(root)
	if c.err != nil {
		return nil, fmt.Errorf("expression: %w", c.err)
	}

	return &Filter{
		eval: eval, payload: c.usesPayload(), varies: varies(root), fields: c.fields, warning: c.warning,
		reads: reads, literals: literals, outcomes: sync.OnceValue(func() outcomesFunc { return compileOutcomes(expression, c.numeric) }),
		guards: sync.OnceValues(func() (_, _ deleteguard.Guard) { return compileGuards(expression) }),
	}, nil
}

// numericFields are the fields that a filter compares with a number literal. Their strings count as
// numbers in the whole filter, so "price > 0 and price * 2 < 10" works for csv.
type numericFields map[string]bool

// Visit implements ast.Visitor.
func (fields numericFields) Visit(node *ast.Node) {
	n, ok := (*node).(*ast.BinaryNode)
	if !ok || !isComparison(n.Operator) || !hasOperand[*ast.ConstantNode](n) {
		return
	}

	for _, side := range []ast.Node{n.Left, n.Right} {
		if f, ok := fieldOf(side); ok {
			fields[f.identity()] = true
		}
	}
}

func (f programField) identity() string { return strconv.Quote(f.key) + f.path.String() }

// UsesPayload reports whether the expression reads fields of the payload.
func (f *Filter) UsesPayload() bool { return f.payload }

// Paths returns the names in each path that the expression reads. It has none for metadata, or for the whole payload.
func (f *Filter) Paths() [][]string {
	return lists.Map(f.fields, func(field programField) []string {
		return lists.Map(field.path, func(step pathStep) string { return step.name })
	})
}

// Varies reports whether the result may differ for the same message, because it depends on chance or the clock.
func (f *Filter) Varies() bool { return f.varies }

var errNotObject = errors.New("the payload is not a JSON object")

// Match evaluates the expression for message i of b.
func (f *Filter) Match(b *message.Batch, i int) (bool, error) {
	return Message{Batch: b, Index: i}.Match(f)
}

func (f *Filter) match(in evalInput, payload []byte) (bool, error) {
	if f.payload && in.object == nil {
		in.payload = strings.TrimSpace(stringView(payload))
		if !strings.HasPrefix(in.payload, "{") || !jsontext.Valid(bytesOf(in.payload)) {
			return false, jsontext.HintAtParse(errNotObject, payload)
		}
	}

	v, err := f.eval(in)
	switch {
	case err == nil && v.kind == isBool:
		return v.truth, nil
	case err == nil:
		return false, fmt.Errorf("the expression is %s, not true or false: compare it, as in ok == true", v.kind)
	case errors.Is(err, errInvalidDate): // a missing field is never its cause
	case slices.ContainsFunc(f.fields, func(field programField) bool { return field.isUnusable(in) }):
		return false, nil
	}

	return false, err
}

// isUnusable reports whether the field is missing, null, a list or an object.
func (f programField) isUnusable(in evalInput) bool {
	if f.meta {
		return f.key != "" && f.metaValue(in).kind == isNull
	}

	r := in.find(f.path)
	return f.path != nil && (r.Type == gjson.Null || r.Type == gjson.JSON)
}
