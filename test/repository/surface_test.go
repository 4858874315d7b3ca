package repository

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestThePackageFitsOnOnePage(t *testing.T) {
	t.Parallel()
	paths, _ := filepath.Glob("*.go")
	files, parsed := token.NewFileSet(), []*ast.File(nil)
	for _, path := range paths {
		file, err := parser.ParseFile(files, path, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}

		parsed = append(parsed, file)
	}

	examples := 0
	for _, example := range doc.Examples(parsed...) {
		if example.Output != "" {
			examples++
		}
	}

	page, err := doc.NewFromFiles(files, parsed, module)
	if err != nil {
		t.Fatal(err)
	}

	names := len(page.Types) + len(page.Funcs) + countValues(page.Consts) + countValues(page.Vars)
	for _, typ := range page.Types {
		names += len(typ.Funcs) + len(typ.Methods) + countValues(typ.Consts) + countValues(typ.Vars)
	}

	if t.Logf("%d names, %d examples", names, examples); names > 60 || examples < 6 {
		t.Error("want at most 60 names, and at least 6 examples that run")
	}
}

func countValues(groups []*doc.Value) (n int) {
	for _, group := range groups {
		n += len(group.Names)
	}

	return n
}

func TestThePackageLinksNoDrivers(t *testing.T) {
	t.Parallel()
	imports, err := exec.Command("go", "list", "-deps", ".", "./connectors/file").Output()
	if err != nil {
		t.Fatal(err)
	}

	for _, driver := range []string{"jackc/pgx", "twmb/franz-go", "mongo-driver", "aws-sdk-go", "modernc.org/sqlite", "go-sql-driver"} {
		if strings.Contains(string(imports), driver) {
			t.Errorf("a program that uses only files links %s", driver)
		}
	}
}

func TestThePackageLinksNoFileFormats(t *testing.T) {
	t.Parallel()
	imports, err := exec.Command("go", "list", "-deps", ".").Output()
	if err != nil {
		t.Fatal(err)
	}

	for _, format := range []string{"parquet", "avro"} {
		if strings.Contains(string(imports), format) {
			t.Errorf("a program that imports only mqb links %s", format)
		}
	}
}
