package script

import (
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"go.starlark.net/starlark"
	"go.starlark.net/syntax"

	"github.com/mqbridge/mqb/internal/text/wording"
)

// maxNesting bounds the recursion over an expression such as a + b + c + ….
const maxNesting = 1000

// inPlaceOperators has the operator of each assignment such as +=.
var inPlaceOperators = map[syntax.Token]syntax.Token{
	syntax.PLUS_EQ: syntax.PLUS, syntax.MINUS_EQ: syntax.MINUS, syntax.STAR_EQ: syntax.STAR, syntax.SLASH_EQ: syntax.SLASH,
	syntax.SLASHSLASH_EQ: syntax.SLASHSLASH, syntax.PERCENT_EQ: syntax.PERCENT, syntax.AMP_EQ: syntax.AMP, syntax.PIPE_EQ: syntax.PIPE,
	syntax.CIRCUMFLEX_EQ: syntax.CIRCUMFLEX, syntax.LTLT_EQ: syntax.LTLT, syntax.GTGT_EQ: syntax.GTGT,
}

// typeNames are the results of type().
var typeNames = []string{"NoneType", "bool", "int", "decimal", "string", "list", "dict", "tuple", "set", "date", "message", "range", "function"}

// rewriter replaces all that calculates or allocates by calls. It adds the functions and constants that it needs to globals.
type rewriter struct {
	globals starlark.StringDict
	err     error
	nesting int
	// functions has the names of the definitions around the present node.
	functions           []string
	maySetKey, usesMeta bool
	readFields          []string // of messages
}

func (r *rewriter) refuse(at syntax.Position, format string, args ...any) {
	if r.err == nil {
		r.err = lineError(at.Line, fmt.Errorf(format, args...))
	}
}

func (r *rewriter) call(name string, f function, at syntax.Position, args ...syntax.Expr) syntax.Expr {
	if name = "$" + name; !r.globals.Has(name) {
		r.globals[name] = &builtin{name: name, call: f}
	}

	return &syntax.CallExpr{Fn: &syntax.Ident{NamePos: at, Name: name}, Lparen: at, Args: args, Rparen: at}
}

func (r *rewriter) hold(at syntax.Position, e syntax.Expr) syntax.Expr {
	return r.call("hold", ofOne((*meter).hold), at, e)
}

func (r *rewriter) statements(list []syntax.Stmt) (rewritten []syntax.Stmt) {
	for _, statement := range list {
		switch s := statement.(type) {
		case *syntax.AssignStmt:
			rewritten = append(rewritten, r.assignment(s)...)
		case *syntax.DefStmt:
			r.parameters(s.Params)
			r.functions = append(r.functions, s.Name.Name)
			s.Body = r.statements(s.Body)
			r.functions = r.functions[:len(r.functions)-1]
			rewritten = append(rewritten, s)
			statement = &syntax.ExprStmt{X: r.hold(s.Def, &syntax.Ident{NamePos: s.Def, Name: s.Name.Name})}
		case *syntax.ExprStmt:
			s.X = r.expression(s.X)
		case *syntax.IfStmt:
			s.Cond, s.True, s.False = r.expression(s.Cond), r.statements(s.True), r.statements(s.False)
		case *syntax.ForStmt:
			s.Vars, s.X, s.Body = r.target(s.Vars), r.expression(s.X), r.statements(s.Body)
		case *syntax.WhileStmt:
			s.Cond, s.Body = r.expression(s.Cond), r.statements(s.Body)
		case *syntax.ReturnStmt:
			if s.Result = r.expression(s.Result); s.Result != nil && slices.Equal(r.functions, []string{entryName}) {
				s.Result = r.call(fmt.Sprint("return", s.Return.Line), noteLine(s.Return.Line), s.Return, s.Result)
			}
		case *syntax.LoadStmt:
			r.refuse(s.Load, "a script can't load other files (copy their functions into it)")
		}

		rewritten = append(rewritten, statement)
	}

	return rewritten
}

// noteLine lets an error in the result name the line of its return.
func noteLine(line int32) function {
	return ofOne(func(m *meter, v starlark.Value) (starlark.Value, error) {
		m.returnLine = line
		return v, nil
	})
}

// assignment turns x[i] += y into x[i] = x[i] + y. It returns the statements that evaluate x and i once, before it.
func (r *rewriter) assignment(s *syntax.AssignStmt) (before []syntax.Stmt) {
	s.LHS, s.RHS = r.target(s.LHS), r.expression(s.RHS)
	op, isInPlace := inPlaceOperators[s.Op]
	if !isInPlace {
		return nil
	}

	variable := func(name string) syntax.Expr { return &syntax.Ident{NamePos: s.OpPos, Name: name} }
	save := func(name string, e *syntax.Expr) syntax.Expr {
		before = append(before, &syntax.AssignStmt{OpPos: s.OpPos, Op: syntax.EQ, LHS: variable(name), RHS: *e})
		*e = variable(name)

		return variable(name)
	}

	var old syntax.Expr
	switch target := s.LHS.(type) {
	case *syntax.Ident:
		old = variable(target.Name)
	case *syntax.IndexExpr:
		old = &syntax.IndexExpr{X: save("$target", &target.X), Lbrack: target.Lbrack, Y: save("$index", &target.Y), Rbrack: target.Rbrack}
	case *syntax.DotExpr:
		r.readFields = append(r.readFields, target.Name.Name)
		old = &syntax.DotExpr{X: save("$target", &target.X), Dot: target.Dot, NamePos: target.NamePos, Name: target.Name}
	default:
		r.refuse(s.OpPos, "%s needs a variable or a field on its left", s.Op)
		return nil
	}

	s.Op, s.RHS = syntax.EQ, r.call(s.Op.String(), ofOperator(op, (*meter).operateInPlace), s.OpPos, old, s.RHS)

	return before
}

// target rewrites the left side of an assignment.
func (r *rewriter) target(e syntax.Expr) syntax.Expr {
	switch e := e.(type) {
	case *syntax.ParenExpr:
		return r.target(e.X)
	case *syntax.TupleExpr:
		replaceAll(e.List, r.target)
	case *syntax.ListExpr:
		replaceAll(e.List, r.target)
	case *syntax.DotExpr:
		r.maySetKey = r.maySetKey || e.Name.Name == "key"
		r.checkField(e)
		e.X = r.expression(e.X)
	case *syntax.Ident, *syntax.IndexExpr:
		return r.expression(e)
	default:
		r.refuse(syntax.Start(e), "only a variable or a field can get a value")
	}

	return e
}

func replaceAll(list []syntax.Expr, replace func(syntax.Expr) syntax.Expr) {
	for i, e := range list {
		list[i] = replace(e)
	}
}

// parameters refuses *args and **kwargs, which the library would allocate without the meter.
func (r *rewriter) parameters(list []syntax.Expr) {
	for _, parameter := range list {
		switch p := parameter.(type) {
		case *syntax.BinaryExpr:
			p.Y = r.expression(p.Y)
		case *syntax.UnaryExpr:
			if p.X != nil {
				r.refuse(p.OpPos, "a function can't have a parameter with %s (pass a list or a dict)", p.Op)
			}
		}
	}
}

func (r *rewriter) expression(e syntax.Expr) syntax.Expr {
	r.nesting++
	defer func() { r.nesting-- }()

	if r.nesting > maxNesting && e != nil {
		r.refuse(syntax.Start(e), "an expression has more than %d levels (split it)", maxNesting)
	}

	if r.err != nil {
		return e
	}

	switch e := e.(type) {
	case *syntax.Literal:
		return r.literal(e)
	case *syntax.ParenExpr:
		return r.expression(e.X)
	case *syntax.CondExpr:
		e.Cond, e.True, e.False = r.expression(e.Cond), r.expression(e.True), r.expression(e.False)
	case *syntax.IndexExpr:
		e.X, e.Y = r.expression(e.X), r.expression(e.Y)
	case *syntax.SliceExpr:
		e.X, e.Lo, e.Hi, e.Step = r.expression(e.X), r.expression(e.Lo), r.expression(e.Hi), r.expression(e.Step)
		if e.Step == nil {
			return r.call("slice", ofOne(holdSlice), e.Lbrack, e)
		}

		return r.hold(e.Lbrack, e)
	case *syntax.DotExpr:
		r.checkField(e)
		r.readFields = append(r.readFields, e.Name.Name)
		e.X = r.expression(e.X)
	case *syntax.CallExpr:
		return r.functionCall(e)
	case *syntax.UnaryExpr:
		if e.X = r.expression(e.X); e.Op != syntax.NOT {
			return r.call("unary"+e.Op.String(), ofOne(func(m *meter, x starlark.Value) (starlark.Value, error) { return m.operateUnary(e.Op, x) }), e.OpPos, e.X)
		}
	case *syntax.BinaryExpr:
		return r.binary(e)
	case *syntax.ListExpr:
		replaceAll(e.List, r.expression)
		return r.hold(e.Lbrack, e)
	case *syntax.TupleExpr:
		at := syntax.Start(e)
		replaceAll(e.List, r.expression)

		return r.hold(at, e)
	case *syntax.DictExpr:
		parts := &syntax.TupleExpr{Lparen: e.Lbrace, Rparen: e.Rbrace}
		for _, item := range e.List {
			parts.List = append(parts.List, r.expression(item.(*syntax.DictEntry).Key), r.expression(item.(*syntax.DictEntry).Value))
		}

		return r.call("literal", ofOne(dictLiteral), e.Lbrace, parts)
	case *syntax.Comprehension:
		return r.comprehension(e)
	case *syntax.LambdaExpr:
		r.parameters(e.Params)
		e.Body = r.expression(e.Body)

		return r.hold(e.Lambda, e)
	}

	return e
}

func (r *rewriter) literal(e *syntax.Literal) syntax.Expr {
	if large, ok := e.Value.(*big.Int); ok && large.BitLen() > maxBits {
		r.refuse(e.TokenPos, "%w", errNumberRange)
	}

	switch e.Token {
	case syntax.BYTES:
		r.refuse(e.TokenPos, "a script has no bytes (a text may have any bytes)")
	case syntax.FLOAT:
		value, err := parseDecimal(e.Raw)
		if err != nil {
			r.refuse(e.TokenPos, "%w", err)
		}

		constant := &number{text: value.StringFixed(max(0, -value.Exponent())), value: value, isParsed: true}
		r.globals["$"+e.Raw] = constant

		return &syntax.Ident{NamePos: e.TokenPos, Name: "$" + e.Raw}
	}

	return e
}

func (r *rewriter) checkField(e *syntax.DotExpr) {
	name := e.Name.Name
	r.usesMeta = r.usesMeta || name == "meta"
	if !slices.Contains(messageFields, name) {
		r.refuse(e.Dot, ".%s is unknown: a message has %s (for a field of a dict, write [%q])", name, strings.Join(messageFields, ", "), name)
	}
}

func (r *rewriter) binary(e *syntax.BinaryExpr) syntax.Expr {
	r.checkTypeTest(e)
	isRepeat := e.Op == syntax.STAR && isTextLiteral(e.X) // such as "0" * 3, which is not a mistake
	e.X, e.Y = r.expression(e.X), r.expression(e.Y)

	switch {
	case e.Op == syntax.AND || e.Op == syntax.OR:
		return e
	case isRepeat:
		return r.call("repeat", ofOperator(e.Op, (*meter).lengthen), e.OpPos, e.X, e.Y)
	}

	return r.call(e.Op.String(), ofOperator(e.Op, (*meter).operate), e.OpPos, e.X, e.Y)
}

func isTextLiteral(e syntax.Expr) bool {
	literal, ok := e.(*syntax.Literal)
	return ok && literal.Token == syntax.STRING
}

// checkTypeTest refuses a test such as type(x) == "object", which could never hold.
func (r *rewriter) checkTypeTest(e *syntax.BinaryExpr) {
	call, ok := e.X.(*syntax.CallExpr)
	if !ok || !slices.Contains([]syntax.Token{syntax.EQL, syntax.NEQ, syntax.IN, syntax.NOT_IN}, e.Op) {
		return
	}

	if name, ok := call.Fn.(*syntax.Ident); !ok || name.Name != "type" {
		return
	}

	syntax.Walk(e.Y, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.ParenExpr, *syntax.TupleExpr, *syntax.ListExpr:
			return true
		case *syntax.Literal:
			if name, ok := n.Value.(string); ok && !slices.Contains(typeNames, name) {
				r.refuse(n.TokenPos, "no value has the type %s (use %s)", strconv.Quote(name), strings.Join(typeNames, ", "))
			}
		}

		return false
	})
}

func (r *rewriter) functionCall(e *syntax.CallExpr) syntax.Expr {
	for i, argument := range e.Args {
		named, isBinary := argument.(*syntax.BinaryExpr)
		spread, isUnary := argument.(*syntax.UnaryExpr)
		switch {
		case isBinary && named.Op == syntax.EQ:
			named.Y = r.expression(named.Y)
		case isUnary && spread.Op == syntax.STAR:
			spread.X = r.call("list", newList, spread.OpPos, r.expression(spread.X))
		case isUnary && spread.Op == syntax.STARSTAR:
			spread.X = r.call("dict", newDict, spread.OpPos, r.expression(spread.X))
		default:
			e.Args[i] = r.expression(argument)
		}
	}

	dot, isMethod := e.Fn.(*syntax.DotExpr)
	if !isMethod {
		e.Fn = r.expression(e.Fn)
		return e
	}

	name := dot.Name.Name
	if methods[name] == nil {
		r.refuse(dot.Dot, "no value has a method %s%s", name, adviceForMethod(name))
	}

	if name == "copy" {
		r.noteCopy(e.Args)
	}

	return r.call("."+name, method(name), e.Lparen, append([]syntax.Expr{r.expression(dot.X)}, e.Args...)...)
}

func adviceForMethod(name string) string {
	if globals.Has(name) {
		return fmt.Sprintf(" (call the function %s(x))", name)
	}

	if suggestion := wording.DidYouMean(name, slices.Sorted(maps.Keys(methods))); suggestion != "" {
		return " (" + suggestion + ")"
	}

	return ""
}

func (r *rewriter) noteCopy(arguments []syntax.Expr) {
	for _, argument := range arguments {
		name := "" // of **x, which may have any
		if named, ok := argument.(*syntax.BinaryExpr); ok && named.Op == syntax.EQ {
			name = named.X.(*syntax.Ident).Name
		}

		r.maySetKey = r.maySetKey || name == "key" || name == ""
		r.usesMeta = r.usesMeta || name == "meta" || name == ""
	}
}

// comprehension turns that of a dict into a list of pairs.
func (r *rewriter) comprehension(e *syntax.Comprehension) syntax.Expr {
	for _, clause := range e.Clauses {
		switch c := clause.(type) {
		case *syntax.ForClause:
			c.Vars, c.X = r.target(c.Vars), r.expression(c.X)
		case *syntax.IfClause:
			c.Cond = r.expression(c.Cond)
		}
	}

	item := func(body syntax.Expr) syntax.Expr { return r.call("item", ofOne(holdItem), e.Lbrack, body) }
	pair, isDict := e.Body.(*syntax.DictEntry)
	if !isDict {
		e.Body = item(r.expression(e.Body))
		return e
	}

	e.Curly = false
	e.Body = item(&syntax.TupleExpr{Lparen: e.Lbrack, List: []syntax.Expr{r.expression(pair.Key), r.expression(pair.Value)}, Rparen: e.Rbrack})

	return r.call("dict", newDict, e.Lbrack, e)
}

func holdItem(m *meter, v starlark.Value) (starlark.Value, error) { return v, m.allocate(1, itemBytes) }

// holdSlice doesn't count a text, whose bytes a slice shares.
func holdSlice(m *meter, v starlark.Value) (starlark.Value, error) {
	if _, isText := v.(starlark.String); isText {
		return v, nil
	}

	return m.hold(v)
}

// dictLiteral takes keys and values in turn.
func dictLiteral(m *meter, v starlark.Value) (starlark.Value, error) {
	parts := v.(starlark.Tuple)
	d := &dict{meter: m, entries: make([]entry, 0, len(parts)/2)}
	for i := 0; i < len(parts); i += 2 {
		if err := d.SetKey(parts[i], parts[i+1]); err != nil {
			return nil, err
		}

		if d.Len() <= i/2 {
			return nil, fmt.Errorf("the key %s is there twice", shorten(parts[i].String(), 100))
		}
	}

	return d, m.allocate(1, fieldBytes)
}
