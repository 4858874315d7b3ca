package repository

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	folderMap = regexp.MustCompile("(?s)## Folders\n.*?```text\n(.*?)```")
	// mapLine has the indentation and the folders of a line. Each ends with a slash, and their description follows.
	mapLine = regexp.MustCompile(`^( *)((?:\S+/(?: +|\n))+)`)
)

// readFolderMap returns the folders that the design names. The folders of an indented line are inside of the last
// folder of the line that it stands under.
func readFolderMap(t *testing.T) map[string]bool {
	t.Helper()
	page, err := os.ReadFile("docs/design/overview.md")
	block := folderMap.FindSubmatch(page)
	if block == nil {
		t.Fatalf("docs/design/overview.md has no map of folders: %v", err)
	}

	folders, parents := map[string]bool{}, []string{"."}
	for line := range strings.Lines(string(block[1])) {
		match := mapLine.FindStringSubmatch(line)
		if match == nil || len(match[1])/2 >= len(parents) {
			t.Fatalf("this line of the map names no folder, or is indented too far: %s", line)
		}

		depth := len(match[1]) / 2
		for name := range strings.FieldsSeq(match[2]) {
			folder := path.Join(parents[depth], name)
			folders[folder], parents = true, append(parents[:depth+1], folder)
		}
	}

	return folders
}

func TestTheMapOfTheDesignHasEachFolderWithGoFiles(t *testing.T) {
	t.Parallel()
	mapped := readFolderMap(t)
	for folder := range mapped {
		if _, err := os.Stat(folder); err != nil {
			t.Errorf("the map in docs/design/overview.md has %s: %v", folder, err)
		}
	}

	err := filepath.WalkDir(".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (isInside(name, "tmp", "bin", "dist", ".?*") || entry.Name() == "testdata" || entry.Name() == "node_modules"):
			return filepath.SkipDir
		case path.Ext(name) == ".go" && !mapped[path.Dir(name)]:
			t.Errorf("add %s to the map in docs/design/overview.md", path.Dir(name))
			mapped[path.Dir(name)] = true
		}

		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
