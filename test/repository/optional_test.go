package repository

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// otherInterfaces are asserted by the engine, but not on a part of a connector or a step.
var otherInterfaces = []string{
	"api.Etcd", "checkpoint.Remover", "checkpoint.SessionEnder", "db.Retainer", // coordinators, stores and databases
	"cluster.activityLister", "cluster.fieldReporter", "cluster.lagMeter", "cluster.startQueue", "cluster.totalsSaver", // the runner
	"route.Limited", "route.Stores", // the registry
	"actors.fenceReader",                                  // only a sync keeps its fence outside the record
	"actors.finisher",                                     // only the actor of a partition has something to release
	"actors.separateLog",                                  // only Kafka keeps positions apart from the data of a transaction
	"route.faithfulChooser",                               // only the built-in files and buckets are backups
	"middleware.httpService", "middleware.readingService", // only http and redis_keys have rules in a lookup
	"route.outputKeyHolder",                                                            // only http has a key that needs the dlq of an output
	"codestep.Config",                                                                  // only script runs code
	"growth.Metered",                                                                   // only the built-in steps can stop inside a batch
	"edit.memberOperation",                                                             // only some built-in steps work on an index of fields
	"catalog.divider",                                                                  // only files and buckets are divided by their settings
	"catalog.failBackInput", "mirrorloop.Input", "mirrorloop.Mirror", "backup.History", // only Kafka has mirrors
	"changes.unkeyedNamer", "delivery.deliveryNamer", // only the built-in inputs name their records
	"catalog.gapFinder",  // only files find a gap when they are read, and not in Identify
	"idle.Keeper",        // only files can be deleted under a sleeping partition
	"parts.managedPlace", // only the built-in places have an index
	"throttle.Pacer",     // only the limiter sets a pace
}

// isEngine reports whether a package handles the connectors of others.
func isEngine(pkg string) bool {
	return slices.Contains([]string{".", "connectors", "route"}, pkg) || isInside(pkg,
		"actors", "cluster", "cmd", "daemon", "middleware", "internal/db/loop", "internal/step/steppath", "internal/flow/throttle", "connectors/changes", "connectors/delivery",
		"connectors/internal/fileconfig", "connectors/letter", "connectors/parts", "connectors/reader", "connectors/sequence", "connectors/tx")
}

// assertedTypes returns the types that a node asks for: in an assertion, a type switch or a call of As.
func assertedTypes(node ast.Node) (asserted []ast.Expr) {
	switch node := node.(type) {
	case *ast.TypeAssertExpr:
		if node.Type != nil {
			return []ast.Expr{node.Type}
		}
	case *ast.TypeSwitchStmt:
		for _, clause := range node.Body.List {
			asserted = append(asserted, clause.(*ast.CaseClause).List...)
		}
	case *ast.IndexExpr:
		if qualify("connectors", types.ExprString(node.X)) == "connectors.As" {
			return []ast.Expr{node.Index}
		}
	}

	return asserted
}

// qualify returns a name with its package, and without type arguments.
func qualify(pkg, name string) string {
	if name, _, _ = strings.Cut(name, "["); strings.Contains(name, ".") {
		return name
	}

	return path.Base(pkg) + "." + name
}

// readInterfaces returns the interfaces of the module, and the place of each type that the engine asserts.
// It reports the assertions of anonymous interfaces, which no page can list.
func readInterfaces(t *testing.T) (declared map[string]bool, asserted map[string]token.Position) {
	t.Helper()
	declared, asserted = map[string]bool{}, map[string]token.Position{}
	positions := token.NewFileSet()

	for _, file := range slices.DeleteFunc(readImports(t), func(file goFile) bool { return file.isTest }) {
		tree, err := parser.ParseFile(positions, file.path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}

		for node := range ast.Preorder(tree) {
			if spec, ok := node.(*ast.TypeSpec); ok && isInterface(spec.Type) {
				declared[qualify(file.pkg, spec.Name.Name)] = true
			}

			for _, typ := range assertedTypes(node) {
				switch place := positions.Position(typ.Pos()); {
				case !isEngine(file.pkg):
				case isInterface(typ):
					t.Errorf("%s asserts an anonymous interface: name it, and list it in connectors/optional.go", place)
				default:
					asserted[qualify(file.pkg, types.ExprString(typ))] = place
				}
			}
		}
	}

	return declared, asserted
}

func isInterface(typ ast.Expr) bool {
	_, ok := typ.(*ast.InterfaceType)
	return ok
}

func TestOnePageListsAllOptionalInterfaces(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("connectors/optional.go")
	if err != nil {
		t.Fatal(err)
	}

	declared, asserted := readInterfaces(t)
	for _, row := range regexp.MustCompile(`(?m)^//\t((?:\w+\.)?[A-Z]\w+)\*?  `).FindAllStringSubmatch(string(page), -1) {
		name := qualify("connectors", row[1])
		if _, isAsserted := asserted[name]; !isAsserted || !declared[name] {
			t.Errorf("connectors/optional.go lists %s twice, or the engine asserts no such interface", name)
		}

		delete(asserted, name)
	}

	for name, place := range asserted {
		if declared[name] && !slices.Contains(otherInterfaces, name) {
			t.Errorf("%s asserts %s: export it and list it in connectors/optional.go, or in otherInterfaces if it isn't for connectors", place, name)
		}
	}
}
