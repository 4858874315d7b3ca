package repository

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Hazard: a comment says which test pins an excuse of a judge, but that test was renamed or deleted.
// A comment may have only the beginning of a name, as a pattern for -run does.
func TestEachTestThatACommentNamesExists(t *testing.T) {
	t.Parallel()
	testName := regexp.MustCompile(`\bTest[A-Z]\w+`)

	var defined []string
	cited := map[string]string{} // the file of each name
	err := filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (isInside(path, "tmp", "bin", ".?*") || entry.Name() == "testdata"):
			return filepath.SkipDir
		case !strings.HasSuffix(path, ".go"):
			return nil
		}

		text, err := os.ReadFile(path)
		for line := range strings.Lines(string(text)) {
			if strings.HasPrefix(line, "func Test") {
				defined = append(defined, testName.FindString(line))
			} else if _, comment, _ := strings.Cut(line, "// "); strings.Contains(comment, "Test") && (strings.HasSuffix(path, "_test.go") || isInside(path, "test", "internal/testkit")) {
				for _, name := range testName.FindAllString(comment, -1) {
					cited[name] = path
				}
			}
		}

		return err
	})
	if err != nil || len(cited) == 0 {
		t.Fatalf("found %d names: %v", len(cited), err)
	}

	for name, path := range cited {
		if !slices.ContainsFunc(defined, func(test string) bool { return strings.HasPrefix(test, name) }) {
			t.Errorf("%s names %s, which doesn't exist", path, name)
		}
	}
}
