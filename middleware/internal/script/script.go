// Package script runs the Starlark of the step script.
//
// The library compares its integers with other numbers wrongly, and can't bound memory. So the syntax
// tree is rewritten before it is compiled: operators, methods, decimals and dicts become calls of our own
// functions, whose names begin with $. These and the built-ins count their work and their bytes on a meter.
//
// The top level of a script runs once, and its values are then frozen. So a result depends only on the message.
package script

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.starlark.net/resolve"
	"go.starlark.net/starlark"
	"go.starlark.net/syntax"
)

// Limits bound what a script may do with one record.
type Limits struct {
	// Steps counts calls, operators and turns of loops.
	Steps int64
	// Bytes counts all values that the script makes, including those that it no longer needs.
	Bytes int64
}

// entryName is the function that gets each message.
const entryName = "process"

const fileName = "script"

var dialect = &syntax.FileOptions{While: true, TopLevelControl: true, GlobalReassign: true, Recursion: true}

// Program is a compiled script. It is safe for concurrent use.
type Program struct {
	process             *starlark.Function
	limits              Limits
	params              map[string]string
	maySetKey, usesMeta bool
	readFields          []string
}

// Compile checks a script and runs its top level. The script reads params as a dict of that name.
func Compile(source string, limits Limits, params map[string]string) (*Program, error) {
	file, err := dialect.Parse(fileName, source, 0)
	if err != nil {
		return nil, withLine(err)
	}

	rewriter := rewriter{globals: maps.Clone(globals)}
	if file.Stmts = rewriter.statements(file.Stmts); rewriter.err != nil {
		return nil, rewriter.err
	}

	if err := checkNames(source); err != nil {
		return nil, withLine(err)
	}

	meter := newMeter(limits)
	meter.begin(context.Background())
	if rewriter.globals["params"], err = paramsDict(meter, params); err != nil {
		return nil, err
	}

	compiled, err := starlark.FileProgram(file, rewriter.globals.Has)
	if err != nil {
		return nil, withLine(err)
	}

	values, err := compiled.Init(&meter.thread, rewriter.globals)
	if err != nil {
		return nil, hideParams(meter.explain(err), params)
	}

	if err := freeze(meter, values); err != nil {
		return nil, err
	}

	process, ok := values[entryName].(*starlark.Function)
	if !ok || process.NumParams() != 1 {
		return nil, errors.New("the script needs a function with one parameter: write def process(msg):, and end it with return msg")
	}

	return &Program{
		process: process, limits: limits, params: params,
		maySetKey: rewriter.maySetKey, usesMeta: rewriter.usesMeta, readFields: rewriter.readFields,
	}, nil
}

// MaySetKey reports whether a result may have another key than its message.
func (p *Program) MaySetKey() bool { return p.maySetKey }

// Reads reports whether the script may read a field of a message, such as key or time.
func (p *Program) Reads(field string) bool { return slices.Contains(p.readFields, field) }

// UsesMeta reports whether the script reads or changes metadata.
func (p *Program) UsesMeta() bool { return p.usesMeta }

func paramsDict(m *meter, params map[string]string) (starlark.Value, error) {
	d := &dict{meter: m}
	for _, name := range slices.Sorted(maps.Keys(params)) {
		if err := d.SetKey(starlark.String(name), starlark.String(params[name])); err != nil {
			return nil, err
		}
	}

	d.Freeze()

	return d, nil
}

// freeze measures each value first, since the library would follow a cycle of functions forever.
func freeze(m *meter, values starlark.StringDict) error {
	for _, name := range values.Keys() {
		if _, err := m.measure(values[name], 0); err != nil {
			return fmt.Errorf("the top level can't keep %s: %w", name, err)
		}
	}

	values.Freeze()

	return nil
}

// absentNames has advice for names that people know from other languages.
var absentNames = map[string]string{
	"true": "write True", "false": "write False", "null": "write None", "nil": "write None",
	"print":      "to see a value, put it into a field, or call fail(value)",
	"isinstance": `write type(x) == "dict"`,
	"now":        "a script has no clock: use msg.time or a field",
	"rand":       "a script has no random numbers: use a hash of a field",
	"msg":        "put this line into def process(msg):",
}

// checkNames resolves the script as it was written, so that no error or suggestion has a name of the rewriter.
func checkNames(source string) error {
	file, err := dialect.Parse(fileName, source, 0)
	if err != nil {
		return err
	}

	err = resolve.File(file, func(name string) bool { return name == "params" || globals.Has(name) }, func(name string) bool {
		return name == "None" || name == "True" || name == "False"
	})

	var list resolve.ErrorList
	if !errors.As(err, &list) {
		return err
	}

	first := list[0]
	if words := strings.Fields(first.Msg); len(words) > 1 && words[0] == "undefined:" && absentNames[words[1]] != "" {
		first.Msg = fmt.Sprintf("undefined: %s (%s)", words[1], absentNames[words[1]])
	}

	return lineError(first.Pos.Line, errors.New(first.Msg))
}

func lineError(line int32, err error) error { return fmt.Errorf("line %d: %w", line, err) }

// withLine words an error of the parser or the resolver.
func withLine(err error) error {
	if list, ok := errors.AsType[resolve.ErrorList](err); ok {
		return lineError(list[0].Pos.Line, errors.New(list[0].Msg))
	}

	if problem, ok := errors.AsType[syntax.Error](err); ok {
		return lineError(problem.Pos.Line, fmt.Errorf("%s (Starlark is like Python, but without import, try, is, ** and f-strings)", problem.Msg))
	}

	return err
}
