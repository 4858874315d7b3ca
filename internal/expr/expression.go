package expr

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/expr-lang/expr/ast"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// Expression is a compiled expression that returns JSON for a message:
//
//	{id: number(id), name: upper(first_name), tier: attributes.tier ?? "none", tags: [country, meta.kind]}
//
// Copied fields keep their text, so numbers keep all their digits. Functions and
// operators return an error for values of the wrong type.
// Immutable and safe for concurrent use.
type Expression struct {
	emit     emitFunc
	payload  bool
	keyText  bool // it reads the key as text
	readsRow bool
	varies   bool
	lineage  Lineage
	origins  origins
	reads    Origin
	source   string
	warning  *mixWarning
}

// emitFunc appends the JSON text of a value.
type emitFunc func(dst []byte, in evalInput) ([]byte, error)

// CompileExpression compiles an expression.
func CompileExpression(expression string) (*Expression, error) {
	return compileExpression(&expressionParser{source: expression, mayAssign: true})
}

// CompileRowExpression compiles an expression whose fields become columns. They are in the order of
// mq-bridge, which builds an object from its last field to its first.
func CompileRowExpression(expression string) (*Expression, error) {
	return compileExpression(&expressionParser{source: expression, mayAssign: true, reversesFields: true})
}

func compileExpression(parser *expressionParser) (*Expression, error) {
	root, err := parser.parseAll()
	if err != nil {
		return nil, err
	}

	lineage, origins, reads := lineageOf(root), originsOf(root), originOf(root) // before the compiler rewrites the tree
	c := expressionCompiler{source: parser.source, warning: new(mixWarning)}
	emit := c.compileEmit(root)
	if c.err != nil {
		return nil, c.err
	}

	return &Expression{
		emit: emit, payload: c.usesPayload(), keyText: slices.ContainsFunc(c.fields, programField.isPlainKey), varies: varies(root),
		lineage: lineage, origins: origins, reads: reads, source: parser.source, warning: c.warning, readsRow: slices.ContainsFunc(c.fields, programField.isRow),
	}, nil
}

// UsesPayload reports whether the expression reads fields of the payload.
func (x *Expression) UsesPayload() bool { return x.payload }

// Varies reports whether the result may differ for the same message, because it depends on chance or the clock.
func (x *Expression) Varies() bool { return x.varies }

// Append appends the result for message i of b, with payload as its payload. If
// UsesPayload, the payload must be valid JSON. After an error, the bytes after the old
// length of dst are undefined.
func (x *Expression) Append(dst, payload []byte, b *message.Batch, i int) ([]byte, error) {
	return x.appendResult(dst, evalInput{b: b, i: i}, payload)
}

func (x *Expression) appendResult(dst []byte, in evalInput, payload []byte) ([]byte, error) {
	if x.keyText && !utf8.Valid(in.b.Key(in.i)) {
		return dst, errBinaryKey
	}

	if x.payload && in.object == nil {
		in.payload = strings.TrimSpace(stringView(payload))
		if len(in.payload) < 2 || in.payload[0] != '{' {
			return dst, jsontext.HintAtParse(errNotObject, payload)
		}
	}

	return x.emit(dst, in)
}

// compileEmit compiles a node to a function that writes JSON. Objects and lists keep
// the order of the expression.
func (c *expressionCompiler) compileEmit(n ast.Node) emitFunc {
	switch n := n.(type) {
	case *ast.MapNode:
		if emit := c.emitObject(n); emit != nil {
			return emit
		}
	case *ast.ArrayNode:
		return c.emitList(n)
	case *ast.ConditionalNode:
		condition, yes, no := c.compileCondition(n.Cond), c.compileEmit(n.Exp1), c.compileEmit(n.Exp2)
		return func(dst []byte, in evalInput) ([]byte, error) {
			v, err := condition(in)
			switch {
			case err != nil:
				return dst, err
			case v.truth:
				return yes(dst, in)
			}

			return no(dst, in)
		}
	case *ast.BinaryNode:
		if n.Operator == "??" {
			return c.emitCoalesce(n)
		}
	case *ast.IdentifierNode, *ast.MemberNode:
		if f, ok := fieldOf(n); ok && !f.meta {
			c.fields = append(c.fields, f)
			return func(dst []byte, in evalInput) ([]byte, error) {
				if r := in.find(f.path); r.Exists() {
					return jsontext.AppendCompact(dst, bytesOf(r.Raw)), nil
				}

				return append(dst, "null"...), nil
			}
		}
	}

	if eval := c.compileNative(n); eval != nil {
		return func(dst []byte, in evalInput) ([]byte, error) {
			v, err := eval(in)
			if err != nil {
				return dst, err
			}

			return v.appendJSON(dst), nil
		}
	}

	return c.emitCalculation(n)
}

func (c *expressionCompiler) emitCoalesce(n *ast.BinaryNode) emitFunc {
	left, right := c.compileEmit(n.Left), c.compileEmit(n.Right)
	return func(dst []byte, in evalInput) ([]byte, error) {
		mark := len(dst)
		dst, err := left(dst, in)
		if err == nil && string(dst[mark:]) == "null" {
			return right(dst[:mark], in)
		}

		return dst, err
	}
}

func (c *expressionCompiler) emitList(n *ast.ArrayNode) emitFunc {
	items := make([]emitFunc, len(n.Nodes))
	for i, item := range n.Nodes {
		items[i] = c.compileEmit(item)
	}

	return func(dst []byte, in evalInput) (_ []byte, err error) {
		dst = append(dst, '[')
		for i, item := range items {
			if i > 0 {
				dst = append(dst, ',')
			}

			if dst, err = item(dst, in); err != nil {
				return dst, err
			}
		}

		return append(dst, ']'), nil
	}
}

// emitObject returns nil if a name in the object is calculated.
func (c *expressionCompiler) emitObject(n *ast.MapNode) emitFunc {
	type member struct {
		key   string
		value emitFunc
	}

	for _, pair := range n.Pairs {
		if _, ok := pair.(*ast.PairNode).Key.(*ast.StringNode); !ok {
			return nil
		}
	}

	members := make([]member, len(n.Pairs))
	for i, p := range n.Pairs {
		pair := p.(*ast.PairNode)
		text := string(append(appendEscaped([]byte{'"'}, pair.Key.(*ast.StringNode).Value), '"', ':'))
		if i > 0 {
			text = "," + text
		}

		members[i] = member{text, c.compileEmit(pair.Value)}
	}

	return func(dst []byte, in evalInput) (_ []byte, err error) {
		dst = append(dst, '{')
		for _, m := range members {
			if dst, err = m.value(append(dst, m.key...), in); err != nil {
				return dst, err
			}
		}

		return append(dst, '}'), nil
	}
}
