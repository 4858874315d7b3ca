package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// After a guard was rewritten, its mutant no longer matches. This test finds it without
// running all mutants.
func TestEveryMutantFindsItsGuard(t *testing.T) {
	t.Chdir("../..")
	dir := t.TempDir()
	for _, mutant := range mutants {
		if _, err := mutant.overlay(dir); err != nil {
			t.Errorf("%s: %v", mutant.guard, err)
		}
	}
}

func TestOnlyATestThatTurnsFromGreenToRedProvesAGuard(t *testing.T) {
	file := filepath.Join(t.TempDir(), "guard.go")
	if err := os.WriteFile(file, []byte("guard"), 0o600); err != nil {
		t.Fatal(err)
	}

	passes, fails, doesNotCompile := result{hasRun: true}, result{hasRun: true, hasFailed: true}, result{hasFailed: true}
	for name, test := range map[string]struct {
		unchanged, mutated result
		wantError          string
		wantRuns           int
	}{
		"green, then red":            {passes, fails, "<nil>", 3},
		"always green":               {passes, passes, "second: " + complaints[survived], 3},
		"always red":                 {fails, fails, "second: " + complaints[broken], 1},
		"no such test":               {result{}, result{}, "second: " + complaints[missing], 1},
		"the test doesn't compile":   {doesNotCompile, doesNotCompile, "second: " + complaints[broken], 1},
		"the mutant doesn't compile": {passes, doesNotCompile, "first: TestGuard did not run", 2},
	} {
		runs := 0
		c := checker{dir: t.TempDir(), out: io.Discard, runTest: func(_ context.Context, _ testName, overlay string) (result, error) {
			if runs++; overlay == "" {
				return test.unchanged, nil
			}

			return test.mutated, nil
		}}

		err := c.checkAll(t.Context(), []mutant{{"first", file, "guard", "", "p", "TestGuard"}, {"second", file, "guard", "", "p", "TestGuard"}})
		if !strings.Contains(fmt.Sprint(err), test.wantError) || runs != test.wantRuns {
			t.Errorf("%s: got %v after %d runs, want %q after %d", name, err, runs, test.wantError, test.wantRuns)
		}
	}
}

func TestOnlyTheEventsOfTheNamedSubtestCount(t *testing.T) {
	for actions, want := range map[string]result{
		"run A, run A/b, pass A/b, pass A": {hasRun: true},
		"run A, run A/b, fail A/b, fail A": {hasRun: true, hasFailed: true},
		"run A, run A/b, skip A/b, pass A": {},
		"run A, pass A":                    {},
	} {
		var events []byte
		for event := range strings.SplitSeq(actions, ", ") {
			action, test, _ := strings.Cut(event, " ")
			events = fmt.Appendf(events, `{"Action": %q, "Test": %q}`+"\n", action, test)
		}

		if got := readEvents(events, "A/b"); got != want {
			t.Errorf("%s: got %+v, want %+v", actions, got, want)
		}
	}
}
