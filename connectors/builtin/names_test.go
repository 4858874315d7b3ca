package builtin_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

// isCore reports whether the package in a directory works with all types alike.
func isCore(dir string) bool {
	top, _, _ := strings.Cut(dir, "/")
	return slices.Contains([]string{"actors", "cluster", "cmd", "lease", "message", "route"}, top) ||
		slices.Contains([]string{"checkpoint", "connectors", "connectors/builtin", "middleware"}, dir)
}

// otherMeanings are the places where a name has another meaning than the type, by the start of their path.
var otherMeanings = map[string][]string{
	"":                                        {"null"},                            // of JSON and YAML
	"route/":                                  {"fanout", "request", "switch"},     // the syntax of routes
	"route/shorthands.go":                     {"dlq", "file", "filter", "static"}, // what short forms expand to
	"route/compose.go":                        {"dlq", "encryption"},               // the leg of dead letters, and a key of endpoints
	"route/outbox.go":                         {"outbox", "shared_outbox"},         // a key of routes, and a value of delivery_mode
	"cluster/host/host.go":                    {"metrics"},                         // a server
	"cluster/internal/slowcall":               {"keep"},                            // a value of --position
	"route/infer":                             {"dlq", "memory"},                   // that leg, and a store that doesn't exist
	"route/store.go":                          {"kafka", "memory"},                 // stores that don't exist
	"route/spec.go":                           {"dlq", "drop"},                     // values of on_error
	"middleware/random_panic.go":              {"timeout"},                         // a mode
	"route/access.go":                         {"file"},                            // a tag of fields
	"route/application.go":                    {"id", "response"},                  // keys of mq-bridge
	"internal/expr/token.go":                  {"id"},                              // ${message:id}
	"connectors/connectors.go":                {"dlq"},                             // the leg of dead letters
	"middleware/deduplication":                {"id"},                              // a kind of key
	"route/secret_reference.go":               {"file"},                            // a kind of secret
	"cmd/mqbctl/internal/dlqcmd/":             {"dlq", "filter", "id"},             // a command and its flags
	"cmd/mqbctl/internal/dlqcmd/target.go":    {"file"},                            // the scheme of a checkpoint store in the data directory
	"cluster/api/client/client.go":            {"http"},                            // the scheme of the API
	"cmd/mqbctl/internal/consolecmd/relay.go": {"http"},                            // and of the console

	"internal/expr/definitions.go":      {"filter", "replace", "set", "split"}, // functions of expressions
	"internal/expr/":                    {"flatten"},                           // and one that the parser knows too
	"route/capabilities.go":             {"drop", "split"},                     // shapes
	"middleware/":                       {"drop"},                              // a value of on_error
	"cluster/catalog/apply.go":          {"keep"},                              // a position
	"cluster/internal/console/":         {"filter", "id"},                      // a field of a form, and a function of templates
	"actors/steps.go":                   {"dlq"},                               // a kind of step
	"cmd/mqbctl/internal/demo/":         {"file"},                              // the route of the demo
	"cmd/mqbctl/internal/copycmd/query": {"memory"},                            // a flag
	"cmd/mqbctl/internal/routes/verify": {"memory"},                            // a flag
	"cmd/mqbctl/internal/synccmd/":      {"mask"},                              // a key of syncs
}

func mayName(file, name string) bool {
	for prefix, names := range otherMeanings {
		if strings.HasPrefix(file, prefix) && slices.Contains(names, name) {
			return true
		}
	}

	// A middleware names itself, and pack.go also has unpack.
	return file == "middleware/"+name+".go" || file == "middleware/"+strings.TrimPrefix(name, "un")+".go"
}

// A list of names in the core never has the types of other programs. Types declare what the core needs instead.
func TestTheCoreKnowsNoTypeByItsName(t *testing.T) {
	t.Parallel()
	registry := builtin.Registry()
	names := slices.Concat(registry.EndpointNames(), registry.MiddlewareNames())
	for _, store := range registry.StoreTypes() {
		names = append(names, store.Schemes...)
	}

	checked := 0
	err := fs.WalkDir(os.DirFS("../.."), ".", func(file string, _ fs.DirEntry, err error) error {
		if err != nil || !isCore(path.Dir(file)) || path.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go") {
			return err
		}

		positions := token.NewFileSet()
		tree, err := parser.ParseFile(positions, "../../"+file, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}

		checked++
		visitStrings(tree, func(literal *ast.BasicLit, isComparedWithType bool) {
			if text, _ := strconv.Unquote(literal.Value); slices.Contains(names, text) && (isComparedWithType || !mayName(file, text)) {
				t.Errorf("%s:%d names the type %s: let the type declare what this code needs", file, positions.Position(literal.Pos()).Line, text)
			}
		})

		return nil
	})
	if err != nil || checked < 100 {
		t.Errorf("checked %d files: %v", checked, err)
	}
}

// visitStrings visits the literals of a file, except those of flags and of the log.
func visitStrings(tree *ast.File, visit func(literal *ast.BasicLit, isComparedWithType bool)) {
	selected := func(e ast.Expr) string {
		if selector, ok := e.(*ast.SelectorExpr); ok {
			return selector.Sel.Name
		}

		return ""
	}

	ast.PreorderStack(tree, nil, func(n ast.Node, stack []ast.Node) bool {
		switch n := n.(type) {
		case *ast.ImportSpec:
			return false
		case *ast.CallExpr:
			method := selected(n.Fun)
			isFlag := strings.HasSuffix(method, "Var") || strings.HasSuffix(method, "VarP")
			return !isFlag && !slices.Contains([]string{"Debug", "Info", "Warn", "Error"}, method)
		case *ast.BasicLit:
			comparison, ok := stack[len(stack)-1].(*ast.BinaryExpr)
			visit(n, ok && selected(comparison.X) == "Type")
		}

		return true
	})
}

func TestOnlyMissingEndpointsAreCalledNotBuilt(t *testing.T) {
	t.Parallel()
	for uri, want := range map[string]string{
		"cdc://h/db":   `unknown scheme "cdc"`,
		"ftp://host/a": `unknown scheme "ftp"`,
		"pulsar://h/t": `endpoint "pulsar" is not built yet`,
	} {
		_, err := route.Copy{Name: "copy", Source: uri, Destination: "out.jsonl"}.Spec(builtin.Registry())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", uri, err, want)
		}
	}
}
