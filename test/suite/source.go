package main

import (
	"fmt"
	"go/build"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// test is a test function, with what its source says about when it runs.
type test struct {
	name string
	// tier is "all" or "soak" if a directive moves the whole test.
	tier string
	// soakCases match the subtests that run in the soak, in the syntax of go test -run.
	soakCases []string

	needsServers, hasLocalCases bool
}

var (
	testFunction  = regexp.MustCompile(`(?m)^((?://tier:(?:all|soak|soak \S+)\n)*)func ((?:Test|Fuzz|Example)\w*)\(.*(\n\tharness\.LocalCases\()?`)
	strayMark     = regexp.MustCompile(`(?m)^\t*(// ?tier:.*|harness\.LocalCases\()`)
	startsProgram = regexp.MustCompile(`\b(harness\.BuildPrograms|fleettest\.(New|Build))\(`)
)

// readTests returns the tests of a package, except those behind the build tag soak.
func readTests(dir string) (tests []test, usesPrograms bool, err error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return nil, false, err
	}

	for _, path := range paths {
		isUntagged := isBuilt(path)
		if !isUntagged && !isBuilt(path, "servers") {
			continue
		}

		source, err := os.ReadFile(path)
		if err != nil {
			return nil, false, err
		}

		if mark := strayMark.FindSubmatch(testFunction.ReplaceAll(source, nil)); mark != nil {
			return nil, false, fmt.Errorf("%s: %q has no effect (write //tier:all or //tier:soak [CASES] right above a test, and LocalCases as its first line)", path, mark[1])
		}

		usesPrograms = usesPrograms || startsProgram.Match(source)

		for _, match := range testFunction.FindAllStringSubmatch(string(source), -1) {
			found := test{name: match[2], needsServers: !isUntagged, hasLocalCases: match[3] != ""}
			if err := found.applyDirectives(match[1]); err != nil {
				return nil, false, fmt.Errorf("%s: %s: %w", path, found.name, err)
			}

			if found.name != "TestMain" {
				tests = append(tests, found)
			}
		}
	}

	return tests, usesPrograms, nil
}

// isBuilt includes a broken file, so that the compiler reports it.
func isBuilt(path string, tags ...string) bool {
	compiler := build.Default
	compiler.BuildTags = tags
	matches, err := compiler.MatchFile(filepath.Split(path))

	return matches || err != nil
}

func (t *test) applyDirectives(lines string) error {
	for line := range strings.Lines(lines) {
		tier, cases, hasCases := strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), "//tier:"), " ")
		if !hasCases {
			t.tier = tier
			continue
		}

		for level := range strings.SplitSeq(cases, "/") {
			if _, err := regexp.Compile(level); err != nil {
				return err
			}
		}

		t.soakCases = append(t.soakCases, t.name+"/"+cases)
	}

	return nil
}
