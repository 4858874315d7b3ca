package route

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/step/codestep"
)

// variableInCode matches what people expect to be replaced: ${NAME}, ${name:-default}, secrets and templates.
// Other texts, such as "${price}".format(price=5), are the language's own.
var variableInCode = regexp.MustCompile(`\$\{([A-Z_][A-Z0-9_]*\}|\w+:[^}\n]*\}?)`)

// prepareCode makes the value of a codestep.Config a mapping that has the code as it was written. So the
// stored route needs no file. It reports whether there is something to decode.
func (d *decoder) prepareCode(n *node, path string) bool {
	if n.kind == scalarNode {
		*n = node{kind: mappingNode, line: n.line, col: n.col, entries: []entry{{codestep.CodeKey, n.line, n.col, new(*n)}}}
	}

	if file := n.takeEntry(codestep.FileKey); file != nil && !d.includeCode(n, file, joinPath(path, file.key)) {
		return false
	}

	if params := n.findEntry(codestep.ParamsKey); params != nil {
		for _, param := range params.value.entries {
			param.value.secret = secretParameter(param.key) || hasSecretReference(param.value.text)
		}
	}

	code := n.findEntry(codestep.CodeKey)
	if code == nil {
		return true
	}

	if at := variableInCode.FindStringIndex(code.value.text); at != nil {
		text := code.value.text
		d.fail(code.value, path, fmt.Sprintf("line %d: %s is not replaced in code", 1+strings.Count(text[:at[0]], "\n"), text[at[0]:at[1]]),
			`put a variable or a secret into params, and read params["name"]; for the text itself, write "$" + "{…}"`)

		return false
	}

	return true
}

// includeCode adds the text and the name of a file to n.
func (d *decoder) includeCode(n *node, file *entry, path string) bool {
	switch {
	case file.value.kind != scalarNode || file.value.text == "":
		d.fail(file.value, path, "must be the path of a file", "")
		return false
	case n.findEntry(codestep.CodeKey) != nil:
		d.fail(file.value, path, "cannot be used together with "+codestep.CodeKey, "keep one of them")
		return false
	}

	text, err := codestep.Read(d.opts.LookupEnv, file.value.text)
	if err != nil {
		d.fail(file.value, path, err.Error(), "")
		return false
	}

	code := &node{kind: scalarNode, text: text, quoted: true, line: file.value.line, col: file.value.col}
	n.entries = append(n.entries, entry{codestep.CodeKey, file.line, file.col, code})
	if n.findEntry(codestep.NameKey) == nil {
		file.key, file.value.quoted = codestep.NameKey, true
		n.entries = append(n.entries, *file)
	}

	return true
}

// restoreCode takes back the variables in the code of all steps in n, with their errors. The converter
// couldn't know that these texts are code.
func (d *decoder) restoreCode(n *node, isStep bool) {
	for _, item := range n.items {
		d.restoreCode(item, isStep)
	}

	for _, e := range n.entries {
		if t, ok := d.types.Middleware(e.key); !isStep || !ok || !runsCode(t.NewConfig()) {
			_, notNumbered := strconv.Atoi(e.key)
			d.restoreCode(e.value, isListKey(e.key) || isStep && notNumbered == nil)

			continue
		}

		code := e.value
		if long := code.findEntry(codestep.CodeKey); long != nil {
			code = long.value
		}

		if code.written != "" {
			code.kind, code.text, code.replaced = scalarNode, code.written, false
			delete(d.withoutValue, [2]int{code.line, code.col})
			d.errs = slices.DeleteFunc(d.errs, func(problem *ConfigError) bool { return problem.Line == code.line && problem.Col == code.col })
		}
	}
}

func runsCode(config any) bool {
	_, ok := config.(codestep.Config)
	return ok
}

// refuseCodeBeforeChanges refuses a step with code on the way to an output that applies changes.
func (d *decoder) refuseCodeBeforeChanges(leg changeLeg, output *entry) {
	if at := slices.IndexFunc(leg.steps, func(step changeStep) bool { return runsCode(step.config) }); at >= 0 {
		d.failAt(output.line, output.col, leg.steps[at].name,
			leg.label()+" applies captured changes, and mqb can't tell which rows an update or a delete becomes in a script, so old rows would stay",
			"use steps such as filter, set and transform; or append the changes, with change_columns before the script")
	}
}
