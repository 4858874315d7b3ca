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

// Readers copy what they see, and only steps run in the order in which they are written.
func TestDocsAndExamplesUseSteps(t *testing.T) {
	t.Parallel()

	oldKey := regexp.MustCompile(`(?m)middlewares"?:( *$| *#| \[[^\]]|\\n)|put\.middlewares\b|__MIDDLEWARES__`)
	files := 0
	err := filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		if entry.IsDir() && path != "." && (entry.Name()[0] == '.' || slices.Contains([]string{"bin", "test", "testdata"}, entry.Name())) {
			return filepath.SkipDir
		}

		isTest := strings.HasSuffix(path, "_test.go") && entry.Name() != "example_test.go"
		if isTest || path == "CHANGELOG.md" || !slices.Contains([]string{".md", ".yaml", ".go"}, filepath.Ext(path)) {
			return nil
		}

		files++
		text, err := os.ReadFile(path)
		if found := oldKey.Find(text); found != nil {
			t.Errorf("%s has %q: use steps, and reverse the list", path, found)
		}

		return err
	})
	if err != nil || files < 100 {
		t.Fatalf("read %d files: %v", files, err)
	}
}
