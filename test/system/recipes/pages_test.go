//go:build servers

package recipes

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEachRecipeHasATestThatKillsTheProgram(t *testing.T) {
	t.Parallel()
	pages, err := filepath.Glob(filepath.Join(pagesDir, "*.md"))
	if err != nil || len(pages) == 0 {
		t.Fatalf("no pages in %s: %v", pagesDir, err)
	}

	for _, page := range pages {
		name := strings.TrimSuffix(filepath.Base(page), ".md")
		source, err := os.ReadFile(strings.ReplaceAll(name, "-", "_") + "_test.go")
		if err != nil {
			source, err = os.ReadFile(name + "_test.go")
		}

		if err != nil {
			t.Errorf("%s has no test: %v", page, err)
			continue
		}

		for _, call := range []string{`loadRecipe(t, "` + name + `"`, ".killWhen("} {
			if !strings.Contains(string(source), call) {
				t.Errorf("the test of %s doesn't call %s", page, call)
			}
		}
	}
}

func TestAPageNeedsOneShortRouteWithItsExamples(t *testing.T) {
	t.Parallel()
	block := func(lines int) string { return "text\n\n```yaml\n" + strings.Repeat("url: example\n", lines) + "```\n" }

	if route, err := routeOfPage(block(maxLines), "example", "real"); err != nil || route != strings.Repeat("url: real\n", maxLines) {
		t.Errorf("got %q, %v", route, err)
	}

	for page, want := range map[string]string{
		"text":              "has 0 blocks",
		block(1) + block(1): "has 2 blocks",
		block(maxLines + 1): "has 16 lines",
		block(1):            `doesn't contain "other"`,
	} {
		if _, err := routeOfPage(page, "other", "real"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
