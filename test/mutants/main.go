// Mutants removes the guards of the product, one at a time, and checks that a test
// fails without each of them, and passes with it. It does not change the source tree: the
// compiler gets an edited copy of one file.
//
//	go run ./test/mutants            all of them, as a table
//	go run ./test/mutants -only gate those whose guard matches
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

var only = flag.String("only", "", "a regular `expression` that the guard must match")

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	match, err := regexp.Compile(*only)
	if err != nil {
		return err
	}

	dir, err := os.MkdirTemp("", "mqb-mutants-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	selected := slices.DeleteFunc(slices.Clone(mutants), func(m mutant) bool { return !match.MatchString(m.guard) })
	if len(selected) == 0 {
		return fmt.Errorf("no guard matches %q", *only)
	}

	c := checker{dir: dir, out: os.Stdout, runTest: goTest}
	return c.checkAll(ctx, selected)
}

// What became of a mutant. Only red shows that its test needs the guard.
const (
	red      = "red"
	survived = "SURVIVED"
	broken   = "BROKEN"
	missing  = "NO TEST"
)

// complaints explain the other verdicts.
var complaints = map[string]string{
	survived: "nothing turned red without it",
	broken:   "its test fails even without the mutant",
	missing:  "its test doesn't exist, or is skipped",
}

// testName identifies a test or a subtest.
type testName struct{ pkg, test string }

// result is how a test has ended.
type result struct {
	hasRun, hasFailed bool
	output            string
}

// checker runs each mutant's test with and without the mutant.
type checker struct {
	dir string // for the edited files
	out io.Writer
	// runTest takes the path of an overlay list, or "" for the unchanged product.
	runTest func(ctx context.Context, name testName, overlay string) (result, error)
	// unchanged has the results without a mutant, since many mutants share a test.
	unchanged map[testName]result
}

// testMessage matches a line that a test has logged, or a panic.
var testMessage = regexp.MustCompile(`(?m)(\w+\.go:\d+: |^panic: ).*`)

// checkAll prints each verdict, and then the table. It fails unless all verdicts are red.
func (c *checker) checkAll(ctx context.Context, selected []mutant) error {
	began := time.Now()
	c.unchanged = map[testName]result{}
	lines := []string{"| Guard taken out | In | Test that turns red |", "|---|---|---|"}

	var failures []error
	for _, mutant := range selected {
		started := time.Now()
		verdict, output, err := c.check(ctx, mutant)
		if err != nil {
			return errors.Join(append(failures, fmt.Errorf("%s: %w", mutant.guard, err))...)
		}

		fmt.Fprintf(c.out, "%-8s %5.1f s  %s: %s\n", verdict, time.Since(started).Seconds(), mutant.guard, mutant.test)
		if verdict == red || verdict == broken {
			// The first message lets the reader check what caused the failure.
			fmt.Fprintf(c.out, "%18s%.160s\n", "", testMessage.FindString(output))
		}

		if verdict != red {
			failures = append(failures, fmt.Errorf("%s: %s", mutant.guard, complaints[verdict]))
		}

		lines = append(lines, fmt.Sprintf("| %s | `%s` | `%s` in `%s` |", mutant.guard, mutant.file, mutant.test, mutant.pkg))
	}

	fmt.Fprintf(c.out, "\n%s\n\n%.0f s\n", strings.Join(lines, "\n"), time.Since(began).Seconds())
	return errors.Join(failures...)
}

// check returns what became of a mutant, and the output of the run that decided it.
func (c *checker) check(ctx context.Context, m mutant) (verdict, output string, err error) {
	overlay, err := m.overlay(c.dir)
	if err != nil {
		return "", "", err
	}

	name := testName{m.pkg, m.test}
	unchanged, isKnown := c.unchanged[name]
	if !isKnown {
		if unchanged, err = c.runTest(ctx, name, ""); err != nil {
			return "", "", err
		}

		c.unchanged[name] = unchanged
	}

	switch {
	case unchanged.hasFailed:
		return broken, unchanged.output, nil
	case !unchanged.hasRun:
		return missing, unchanged.output, nil
	}

	mutated, err := c.runTest(ctx, name, overlay)
	switch {
	case err != nil:
		return "", "", err
	case !mutated.hasRun: // a mutant that doesn't compile proves nothing
		return "", "", fmt.Errorf("%s did not run: %s", m.test, mutated.output)
	case mutated.hasFailed:
		return red, mutated.output, nil
	}

	return survived, mutated.output, nil
}

// goTest runs one test with the go command.
func goTest(ctx context.Context, name testName, overlay string) (result, error) {
	cmd := exec.CommandContext(ctx, "go", "test", "-tags=servers", "-count=1", "-vet=off", "-ldflags=-s -w", "-json", "-failfast",
		"-timeout", "4m", "-run", pattern(name.test), "./"+name.pkg)
	if overlay != "" {
		// Use the environment, so that tests that build the product build the mutant.
		cmd.Env = append(os.Environ(), "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+overlay)
	}

	events, err := cmd.Output()
	if ctx.Err() != nil {
		return result{}, ctx.Err()
	}

	ended := readEvents(events, name.test)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		// A panic ends the process before the test has a result.
		ended.hasFailed, ended.output = true, string(exit.Stderr)+ended.output
		return ended, nil
	}

	return ended, err
}

// readEvents finds the result of a test in the output of go test -json.
func readEvents(events []byte, test string) (ended result) {
	var log strings.Builder
	for line := range bytes.Lines(events) {
		var event struct{ Action, Test, Output string }
		if json.Unmarshal(line, &event) != nil {
			continue
		}

		if log.WriteString(event.Output); event.Test != test {
			continue
		}

		switch event.Action {
		case "run":
			ended.hasRun = true
		case "skip":
			ended.hasRun = false
		case "fail":
			ended.hasFailed = true
		}
	}

	ended.output = log.String()
	return ended
}

// overlay writes the edited file and the overlay list for the compiler.
func (m mutant) overlay(dir string) (string, error) {
	text, err := os.ReadFile(m.file)
	if err != nil {
		return "", err
	}

	if size := strings.Count(string(text), m.old); size != 1 {
		return "", fmt.Errorf("%q is there %d times in %s, want once: the guard was rewritten, rewrite its mutant", m.old, size, m.file)
	}

	edited := filepath.Join(dir, "mutant.go")
	if err := os.WriteFile(edited, []byte(strings.Replace(string(text), m.old, m.new, 1)), 0o644); err != nil {
		return "", err
	}

	real, err := filepath.Abs(m.file)
	if err != nil {
		return "", err
	}

	list, err := json.Marshal(map[string]any{"Replace": map[string]string{real: edited}})
	if err != nil {
		return "", err
	}

	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, list, 0o644)
}

// pattern returns a -run expression that matches exactly one test.
func pattern(test string) string {
	levels := strings.Split(test, "/")
	for i, line := range levels {
		levels[i] = "^" + regexp.QuoteMeta(line) + "$"
	}

	return strings.Join(levels, "/")
}
