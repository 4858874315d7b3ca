// Mutants removes the guards of the product, one at a time, and checks that a test
// fails without each of them. It does not change the source tree: the compiler gets an
// edited copy of one file.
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
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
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
	began := time.Now()
	lines := []string{"| Guard taken out | In | Test that turns red |", "|---|---|---|"}
	var survived []string
	for _, mutant := range mutants {
		if !match.MatchString(mutant.guard) {
			continue
		}

		started := time.Now()
		what, output, err := mutant.run(ctx, dir)
		if err != nil {
			return fmt.Errorf("%s: %w", mutant.guard, err)
		}

		fmt.Printf("%-8s %5.1f s  %s: %s\n", what, time.Since(started).Seconds(), mutant.guard, mutant.test)
		if what == red {
			// The first message lets the reader check that the mutant caused the failure.
			fmt.Printf("%18s%.160s\n", "", testMessage.FindString(output))
		} else {
			survived = append(survived, mutant.guard)
		}

		lines = append(lines, fmt.Sprintf("| %s | `%s` | `%s` in `%s` |", mutant.guard, mutant.file, mutant.test, mutant.pkg))
	}

	fmt.Printf("\n%s\n\n%.0f s\n", strings.Join(lines, "\n"), time.Since(began).Seconds())
	if len(survived) > 0 {
		return fmt.Errorf("nothing turned red without: %s", strings.Join(survived, "; "))
	}

	return nil
}

// What became of a mutant.
const (
	red   = "red"
	green = "SURVIVED"
)

// testMessage matches a line that a test has logged, or a panic.
var testMessage = regexp.MustCompile(`(?m)(\w+\.go:\d+: |^panic: ).*`)

// run returns what became of the mutant, and the output of its test.
func (m mutant) run(ctx context.Context, dir string) (what, output string, err error) {
	overlay, err := m.overlay(dir)
	if err != nil {
		return "", "", err
	}

	var out, failed bytes.Buffer
	cmd := exec.CommandContext(ctx, "go", "test", "-tags=servers", "-count=1", "-vet=off", "-ldflags=-s -w", "-json", "-failfast",
		"-timeout", "4m", "-run", pattern(m.test), "./"+m.pkg)
	// Use the environment, so that tests that build the product build the mutant.
	cmd.Env = append(os.Environ(), "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+overlay)
	cmd.Stdout, cmd.Stderr = &out, &failed
	runErr := cmd.Run()
	if ctx.Err() != nil {
		return "", "", ctx.Err()
	}

	ran, broke := false, false
	var log strings.Builder
	for line := range bytes.Lines(out.Bytes()) {
		var event struct{ Action, Test, Output string }
		if json.Unmarshal(line, &event) != nil {
			continue
		}

		log.WriteString(event.Output)
		if event.Test == m.test {
			ran = ran || event.Action == "run"
			broke = broke || event.Action == "fail"
		}
	}

	var exit *exec.ExitError
	switch {
	case runErr != nil && !errors.As(runErr, &exit):
		return "", "", runErr
	case !ran:
		return "", "", fmt.Errorf("%s did not run: %s%s", m.test, failed.String(), log.String())
	case broke, runErr != nil: // a panic ends the process before the test has a result
		return red, log.String(), nil
	}

	return green, log.String(), nil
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
