package main

import (
	"fmt"
	"go/constant"
	"go/types"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/tools/txtar"
)

// recorder collects the exported declarations, and those of the module that they refer to.
type recorder struct {
	module       string
	packages     map[string]*types.Package
	declarations map[string]map[string]string // by package and name
	moves        moves
}

// qualifiedName matches a name as markPackage writes it.
var qualifiedName = regexp.MustCompile(`«([^»]+)»\.(\w+)`)

func (r *recorder) markPackage(p *types.Package) string {
	r.packages[p.Path()] = p
	return "«" + p.Path() + "»"
}

func formatBaseline(module string, public map[string]*types.Package, moved moves) []byte {
	r := &recorder{module: module, moves: moved, packages: maps.Clone(public), declarations: map[string]map[string]string{}}
	for path, p := range public {
		for _, name := range p.Scope().Names() {
			if p.Scope().Lookup(name).Exported() {
				r.add(path, name)
			}
		}
	}

	archive := &txtar.Archive{Comment: []byte("Written by test/release/record.sh. Do not edit.\n")}
	for _, path := range slices.Sorted(maps.Keys(r.declarations)) {
		archive.Files = append(archive.Files, txtar.File{Name: path, Data: r.formatPackage(path)})
	}

	return txtar.Format(archive)
}

func (r *recorder) add(path, name string) {
	if !strings.HasPrefix(path+"/", r.module+"/") || r.declarations[path][name] != "" {
		return
	}

	if r.declarations[path] == nil {
		r.declarations[path] = map[string]string{}
	}

	object := r.moves.presentType[typeName{path, name}]
	if object == nil {
		object = r.packages[path].Scope().Lookup(name)
	} else if r.packages[path] == nil { // the released package is gone
		r.packages[path] = types.NewPackage(path, object.Pkg().Name())
	}

	text := r.moves.rename(r.declare(object))
	r.declarations[path][name] = text
	for _, match := range qualifiedName.FindAllStringSubmatch(text, -1) {
		r.add(match[1], match[2])
	}
}

func (r *recorder) formatPackage(path string) []byte {
	var imports, body strings.Builder
	aliases := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(r.declarations[path])) {
		body.WriteString(qualifiedName.ReplaceAllStringFunc(r.declarations[path][name], func(marked string) string {
			match := qualifiedName.FindStringSubmatch(marked)
			if match[1] == path {
				return match[2]
			}

			if aliases[match[1]] == "" {
				alias := r.packages[match[1]].Name()
				for slices.Contains(slices.Collect(maps.Values(aliases)), alias) || r.declarations[path][alias] != "" {
					alias += "_"
				}

				aliases[match[1]] = alias
				fmt.Fprintf(&imports, "import %s %q\n", alias, match[1])
			}

			return aliases[match[1]] + "." + match[2]
		}))
	}

	return fmt.Appendf(nil, "package %s\n%s%s", r.packages[path].Name(), &imports, &body)
}

func (r *recorder) declare(object types.Object) string {
	switch object := object.(type) {
	case *types.Const:
		return r.declareConstant(object)
	case *types.Var:
		return fmt.Sprintf("var %s %s\n", object.Name(), r.typeText(object.Type()))
	case *types.Func:
		return fmt.Sprintf("func %s%s\n", object.Name(), r.signatureText(object))
	}

	if alias, ok := object.Type().(*types.Alias); ok {
		return fmt.Sprintf("type %s%s = %s\n", object.Name(), r.parametersText(alias.TypeParams()), r.typeText(alias.Rhs()))
	}

	named := object.Type().(*types.Named)
	text := fmt.Sprintf("type %s%s %s\n", object.Name(), r.parametersText(named.TypeParams()), r.underlyingText(named))
	for method := range named.Methods() {
		if method.Exported() {
			text += fmt.Sprintf("func (%s) %s%s\n", r.typeText(method.Signature().Recv().Type()), method.Name(), r.signatureText(method))
		}
	}

	return text
}

func (r *recorder) declareConstant(c *types.Const) string {
	value := c.Val().ExactString()
	basic, _ := c.Type().(*types.Basic)
	switch {
	case c.Val().Kind() == constant.Float:
		value = "1.0 * " + value // an exact value is a fraction
	case basic != nil && basic.Kind() == types.UntypedRune:
		code, _ := constant.Int64Val(c.Val())
		value = strconv.QuoteRune(rune(code))
	}

	if basic != nil && basic.Info()&types.IsUntyped != 0 {
		return fmt.Sprintf("const %s = %s\n", c.Name(), value)
	}

	return fmt.Sprintf("const %s %s = %s\n", c.Name(), r.typeText(c.Type()), value)
}

// underlyingText leaves out unexported fields. All that users can tell of them is whether
// the struct can be compared.
func (r *recorder) underlyingText(named *types.Named) string {
	structure, ok := named.Underlying().(*types.Struct)
	if !ok {
		return r.typeText(named.Underlying())
	}

	var fields string
	for i := range structure.NumFields() {
		switch field := structure.Field(i); {
		case field.Embedded():
			fields += "\t" + r.typeText(field.Type()) + "\n"
		case field.Exported():
			fields += "\t" + field.Name() + " " + r.typeText(field.Type()) + tagText(structure.Tag(i)) + "\n"
		}
	}

	if !types.Comparable(structure) {
		fields += "\t_ func()\n"
	}

	return "struct {\n" + fields + "}"
}

// tagText keeps only whether a field is encoded.
func tagText(tag string) string {
	for _, format := range []string{"json", "yaml"} {
		if key := reflect.StructTag(tag).Get(format); key != "" && key != "-" {
			return " `encoded`"
		}
	}

	return ""
}

func (r *recorder) parametersText(list *types.TypeParamList) string {
	if list.Len() == 0 {
		return ""
	}

	var parameters []string
	for parameter := range list.TypeParams() {
		parameters = append(parameters, parameter.Obj().Name()+" "+r.typeText(parameter.Constraint()))
	}

	return "[" + strings.Join(parameters, ", ") + "]"
}

func (r *recorder) signatureText(f *types.Func) string {
	text := strings.TrimPrefix(r.typeText(f.Type()), "func")

	// A result that is named _ may have lost its name, and Go can't parse it beside named ones.
	results := f.Signature().Results()
	if start, ok := strings.CutSuffix(text, r.typeText(results)); ok && results.Len() > 1 {
		var unnamed []string
		for result := range results.Variables() {
			unnamed = append(unnamed, r.typeText(result.Type()))
		}

		text = start + "(" + strings.Join(unnamed, ", ") + ")"
	}

	if f.Signature().TypeParams().Len() > 0 {
		return text + " {}" // the type checker demands a body
	}

	return text
}

func (r *recorder) typeText(t types.Type) string { return types.TypeString(t, r.markPackage) }
