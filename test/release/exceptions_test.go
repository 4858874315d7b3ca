//go:build servers

package release

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// checkChanges fails for each change that the exceptions of a release don't list, and for each
// stale exception. Of these, it looks at those that isRelevant selects.
func checkChanges(t *testing.T, release string, changes []string, isRelevant func(change string) bool) {
	t.Helper()
	path := filepath.Join(release, "exceptions.txt")
	reasons := parseExceptions(readFile(t, path))
	maps.DeleteFunc(reasons, func(change, _ string) bool { return !isRelevant(change) })

	if problems := judgeChanges(changes, reasons); len(problems) > 0 {
		t.Errorf("what was released must keep working. Undo the change. If it corrects a wrong result, list it in test/release/%s.\n%s",
			path, strings.Join(problems, "\n"))
	}
}

// parseExceptions returns the reason of each exception. It is in the indented lines after the change.
func parseExceptions(text string) map[string]string {
	reasons := map[string]string{}
	var change string
	for line := range strings.Lines(text) {
		switch trimmed := strings.TrimSpace(line); {
		case trimmed == "" || line[0] == '#':
		case line[0] == ' ' || line[0] == '\t':
			reasons[change] += trimmed
		default:
			change = trimmed
			reasons[change] = ""
		}
	}

	return reasons
}

func judgeChanges(changes []string, reasons map[string]string) []string {
	var problems []string
	for _, change := range changes {
		if _, ok := reasons[change]; !ok {
			problems = append(problems, change)
		}
	}

	for _, change := range slices.Sorted(maps.Keys(reasons)) {
		switch {
		case !slices.Contains(changes, change):
			problems = append(problems, fmt.Sprintf("the exception %q is stale (delete it)", change))
		case reasons[change] == "":
			problems = append(problems, fmt.Sprintf("the exception %q has no reason", change))
		}
	}

	return problems
}

func TestExceptionsNeedAChangeAndAReason(t *testing.T) {
	reasons := parseExceptions("# comment\nexplained\n  it was wrong\nunexplained\n\nundone\n  it was wrong\n")
	got := judgeChanges([]string{"explained", "unexplained", "unlisted"}, reasons)

	want := []string{"unlisted", `the exception "undone" is stale (delete it)`, `the exception "unexplained" has no reason`}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
