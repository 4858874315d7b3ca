package repository

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// mapEntry is a place that CONTRIBUTING.md names, as `file: declaration`.
var mapEntry = regexp.MustCompile("(?m)^\\| .* \\| `([a-z0-9_/]+\\.go): (\\w+)` \\|$")

// searchEntry is a command that finds a place.
var searchEntry = regexp.MustCompile("(?m)^\\| .* \\| `git grep (.+)` \\|$")

func TestContributingNamesPlacesThatExist(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("CONTRIBUTING.md")
	if err != nil {
		t.Fatal(err)
	}

	entries := mapEntry.FindAllStringSubmatch(string(page), -1)
	if len(entries) < 40 {
		t.Errorf("only %d entries", len(entries))
	}

	for _, entry := range entries {
		file, name := entry[1], entry[2]
		code, err := os.ReadFile(file)
		if err != nil {
			t.Error(err)
			continue
		}

		declaration := regexp.MustCompile(`(?m)^(func (\([^)]*\) )?|type |var )` + name + `\b`)
		if !declaration.Match(code) {
			t.Errorf("%s declares no %s", file, name)
		}
	}
}

func TestSearchesOfContributingFindSomething(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("CONTRIBUTING.md")
	if err != nil {
		t.Fatal(err)
	}

	entries := searchEntry.FindAllStringSubmatch(string(page), -1)
	if len(entries) < 5 {
		t.Errorf("only %d entries", len(entries))
	}

	for _, entry := range entries {
		// grep stands in for git, which make test doesn't need.
		out, err := exec.CommandContext(t.Context(), "sh", "-c", "grep -r --include='*.go' "+strings.TrimSuffix(entry[1], " '*.go'")).Output()
		if err != nil || !strings.Contains(string(out), ".go:") {
			t.Errorf("git grep %s finds nothing: %v", entry[1], err)
		}
	}
}

func TestConnectorsDeclareThemselvesInTheFileOfTheirName(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("connectors/*/*.go")
	if err != nil || len(files) < 40 {
		t.Fatal(len(files), err)
	}

	for _, file := range files {
		code, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}

		name := filepath.Base(filepath.Dir(file)) + ".go"
		if strings.Contains(string(code), "\nfunc Type() connectors.Type {") && filepath.Base(file) != name {
			t.Errorf("%s declares the connector; CONTRIBUTING.md says that %s does", file, name)
		}
	}
}
