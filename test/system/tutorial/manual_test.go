//go:build servers

package tutorial

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

func readPage(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(root + path)
	fleettest.Must(t, err)

	return string(text)
}

// allPages returns the text of each Markdown file by its path.
func allPages(t *testing.T) map[string]string {
	t.Helper()
	pages := map[string]string{}
	fleettest.Must(t, fs.WalkDir(os.DirFS(root), ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && path != "." && (path[0] == '.' || path == "bin" || path == "dist"):
			return fs.SkipDir
		case filepath.Ext(path) == ".md":
			pages[path] = readPage(t, path)
		}

		return nil
	}))

	return pages
}

var generatorNote = regexp.MustCompile(`\n<!-- (Generated|Written by) `)

// isGenerated is false for route/document.md, the frame of a generated page.
func isGenerated(path, text string) bool {
	return strings.HasPrefix(path, "docs/") && generatorNote.MatchString(text)
}

func codeBlocks(page, language string) (blocks []string) {
	for _, match := range regexp.MustCompile("(?ms)^ *```"+language+"\n(.*?)^ *```$").FindAllStringSubmatch(page, -1) {
		blocks = append(blocks, match[1])
	}

	return blocks
}

var (
	variable   = regexp.MustCompile(`\$\{([A-Z][A-Z0-9_]*)\}`)
	scriptFile = regexp.MustCompile(`\w+\.star\b`)
	wholeRoute = regexp.MustCompile(`(?ms)^routes:|^input:.*^output:`)
)

// Generated pages may show parts of routes. In the manual, each block of YAML is a whole file.
func TestEachRouteOfTheDocsIsValid(t *testing.T) {
	t.Parallel()
	mqbctl, routes := filepath.Join(fleettest.Build(t, ""), "mqbctl"), 0
	for path, text := range allPages(t) {
		for _, block := range codeBlocks(text, "yaml") {
			if isGenerated(path, text) && !wholeRoute.MatchString(block) {
				continue
			}

			validate := exec.CommandContext(t.Context(), mqbctl, "validate", "route.yaml")
			validate.Dir, validate.Env = t.TempDir(), os.Environ()
			fleettest.Write(t, validate.Dir, "route.yaml", block)
			if file := scriptFile.FindString(block); file != "" {
				fleettest.Write(t, validate.Dir, file, strings.Join(codeBlocks(text, "python"), "\n"))
			}

			for _, name := range variable.FindAllStringSubmatch(block, -1) {
				validate.Env = append(validate.Env, name[1]+"=MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=") // also a key of 32 bytes
			}

			if out, err := validate.CombinedOutput(); err != nil {
				t.Errorf("%s: %v\n%s\n%s", path, err, out, block)
			}

			routes++
		}
	}

	if t.Logf("%d routes", routes); routes < 60 {
		t.Errorf("found only %d routes", routes)
	}
}
