package repository

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// costlyAdvice matches the commands, flags and settings that reset, drop, skip, repeat or delete.
var costlyAdvice = regexp.MustCompile(`checkpoint (reset|set|adopt|prune)\b|\b[Rr]eset (the|its|all|this) |\brecopy\b|sync drop|mqbctl delete|dlq (purge|set-aside)|` +
	`--(purge|discard-outbox|overwrite|no-resume|repair)\b|--position (earliest|latest)|pg_drop_replication_slot|[Dd]rop (its|the) slot|[Ee]mpty the |` +
	`\b(on_\w+|existing_parts|tombstones|unknown_fields): (drop|skip|ignore|warn|delete)\b`)

// notAdvice begins a comment that excuses the statement after it, or on its line. It must give the reason.
const notAdvice = "//advice:none "

func TestCostlyAdviceIsInPackageRemedy(t *testing.T) {
	for _, file := range readImports(t) {
		if file.isTest || file.pkg == "internal/failure/remedy" {
			continue
		}

		source, err := os.ReadFile(file.path)
		if err != nil {
			t.Fatal(err)
		}

		for _, found := range findCostlyAdvice(t, file.path, source) {
			t.Errorf("%s: move this advice to internal/failure/remedy, and give it a trial in test/advice; if it is no advice, write %sREASON above it", found, notAdvice)
		}
	}
}

func TestGuardFindsNewAdvice(t *testing.T) {
	const source = `package p
var help = Command{Long: "mqbctl checkpoint reset reads all"}
func f(name string) {
	fail("run mqbctl checkpoint " +
		"reset " + name)
	//advice:none it reports what happened
	log("dropped by on_error: drop")
	fail("skip it with on_error: drop")
}`
	want := []string{"p.go:4: checkpoint reset", "p.go:8: on_error: drop"}
	if got := findCostlyAdvice(t, "p.go", []byte(source)); !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}

// findCostlyAdvice returns the places of costly advice in a file. Help texts and the tags of keys describe, and don't advise.
func findCostlyAdvice(t *testing.T, name string, source []byte) (found []string) {
	t.Helper()
	files := token.NewFileSet()
	parsed, err := parser.ParseFile(files, name, source, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}

	comments := ast.NewCommentMap(files, parsed, parsed.Comments)
	isExcuse := func(group *ast.CommentGroup) bool {
		return slices.ContainsFunc(group.List, func(c *ast.Comment) bool { return strings.HasPrefix(c.Text, notAdvice) })
	}

	ast.Inspect(parsed, func(node ast.Node) bool {
		if slices.ContainsFunc(comments[node], isExcuse) {
			return false
		}

		switch node := node.(type) {
		case *ast.Field:
			return false
		case *ast.KeyValueExpr:
			key, _ := node.Key.(*ast.Ident)
			return key == nil || !slices.Contains([]string{"Use", "Short", "Long", "Example", "Doc"}, key.Name)
		case *ast.BasicLit, *ast.BinaryExpr:
			if match := costlyAdvice.FindString(joinLiterals(node)); match != "" {
				found = append(found, name+":"+strconv.Itoa(files.Position(node.Pos()).Line)+": "+match)
				return false
			}
		}

		return true
	})
	return found
}

// joinLiterals returns the text of a string, or of a sum of strings.
func joinLiterals(node ast.Node) string {
	switch node := node.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(node.Value)
		return text
	case *ast.BinaryExpr:
		return joinLiterals(node.X) + joinLiterals(node.Y)
	}

	return "…"
}

func TestEachTroubleHasATrial(t *testing.T) {
	troubles := findAll(t, "internal/failure/remedy/*.go", `(?m)^func ([A-Z]\w*)[([]`)
	tried := findAll(t, "test/advice/*_test.go", `\btake\(t, remedy\.(\w+),`)
	for _, trouble := range troubles {
		if !strings.HasPrefix(trouble, "Test") && !strings.HasPrefix(trouble, "Fuzz") && !slices.Contains(tried, trouble) {
			t.Errorf("remedy.%s has no trial in test/advice", trouble)
		}
	}

	page, err := os.ReadFile("docs/operation/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}

	for line := range strings.Lines(string(page)) {
		isTried := slices.ContainsFunc(tried, func(trouble string) bool { return strings.Contains(line, "<!-- "+trouble+" -->") })
		if costlyAdvice.MatchString(line) && !isTried && !strings.Contains(line, "<!-- no advice -->") {
			t.Errorf("troubleshooting.md: name the trouble of this advice, as in <!-- RecordsExpired -->: %s", line)
		}
	}
}

// findAll returns the first group of each match in the files of a pattern.
func findAll(t *testing.T, files, pattern string) (groups []string) {
	t.Helper()
	names, err := filepath.Glob(files)
	if err != nil || len(names) == 0 {
		t.Fatalf("no file matches %s: %v", files, err)
	}

	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}

		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
			groups = append(groups, match[1])
		}
	}

	return groups
}
