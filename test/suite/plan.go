package main

import (
	"cmp"
	"context"
	"fmt"
	"go/build"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// concurrent matches the packages where goroutines meet.
var concurrent = regexp.MustCompile(`^((message|actors|cluster|middleware|internal/hook)(/.*)?|lease(/(kv|leasetest|memory|raft))?|checkpoint(/(memory|coordinator))?)$`)

// withoutRace has tests of concurrent packages that belong to the stage plain.
var withoutRace = []string{
	"TestAFullRestartAtNewAddressesKeepsEverything",  // the detector sees a race of a library
	"TestTenThousandPartitionsArePlacedAndTakenOver", // it would take over a minute
}

// slowest start first, so that none of them runs alone at the end.
var slowest = []string{
	"test/system/dbsync", "test/system/e2e", "connectors/sqlx", "connectors/kafka", "cmd/mqbctl", "connectors/amqp", "test/system/seeds",
	"test/system/scenarios", "connectors/aws", "lease/raft", "test/release",
	"test/system/pairs", "test/system/rows", "test/system/console", "test/simulation", "test/system/tutorial", "test/system/histories",
}

var testFunction = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Example)\w*)\(.*(\n\tharness\.LocalCases\()?`)

// planJobs returns the jobs of the stages, for the module in the working directory.
func planJobs(ctx context.Context, stages []string, wanted *regexp.Regexp, isAll bool) ([]job, error) {
	list := exec.CommandContext(ctx, "go", "list", "-find", "-tags", "servers", "-f", ".{{slice .ImportPath (len .Module.Path)}}", "./...")
	list.Stderr = os.Stderr
	dirs, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("list packages: %w", err)
	}

	var jobs []job
	for dir := range strings.FieldsSeq(string(dirs)) {
		if dir = filepath.Clean(dir); !wanted.MatchString(dir) {
			continue
		}

		all, err := packageJobs(dir, isAll)
		if err != nil {
			return nil, err
		}

		jobs = append(jobs, slices.DeleteFunc(all, func(j job) bool { return !slices.Contains(stages, j.stage) })...)
	}

	if len(jobs) == 0 {
		return nil, fmt.Errorf("no package that matches %q has tests of the stages %q", wanted, stages)
	}

	// The index of the other packages is -1, which is the largest uint.
	rank := func(j job) uint { return uint(slices.Index(slowest, j.dir)) }
	slices.SortStableFunc(jobs, func(a, b job) int { return cmp.Compare(rank(a), rank(b)) })

	return jobs, nil
}

// packageJobs gives each test of a package to one job. isAll says that the stage servers runs too.
func packageJobs(dir string, isAll bool) ([]job, error) {
	untagged, mixed, err := testNames(dir)
	if err != nil {
		return nil, err
	}

	all, _, err := testNames(dir, "servers")
	if err != nil {
		return nil, err
	}

	stages := map[string][]string{}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(append(all, untagged...)))) {
		stage := "plain"
		switch {
		case !slices.Contains(untagged, name), isAll && slices.Contains(mixed, name):
			stage = "servers"
		case isAll && concurrent.MatchString(dir) && !slices.Contains(withoutRace, name):
			stage = "race"
		}

		stages[stage] = append(stages[stage], name)
	}

	var jobs []job
	for _, stage := range slices.Sorted(maps.Keys(stages)) {
		jobs = append(jobs, job{stage: stage, dir: dir, tests: stages[stage], race: stage != "plain" && concurrent.MatchString(dir)})
	}

	return jobs, nil
}

// testNames returns the tests that a package has with these build tags, and those of them that call harness.LocalCases.
func testNames(dir string, tags ...string) (names, mixed []string, err error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return nil, nil, err
	}

	compiler := build.Default
	compiler.BuildTags = tags

	for _, path := range paths {
		isBuilt, err := compiler.MatchFile(dir, filepath.Base(path))
		if err != nil {
			return nil, nil, err
		}

		if !isBuilt {
			continue
		}

		source, err := os.ReadFile(path)
		if err != nil {
			return nil, nil, err
		}

		if !isEachCallFirst(string(source)) {
			return nil, nil, fmt.Errorf("%s: harness.LocalCases must be the first line of its test", path)
		}

		for _, match := range testFunction.FindAllStringSubmatch(string(source), -1) {
			if match[1] != "TestMain" {
				names = append(names, match[1])
			}

			if match[2] != "" {
				mixed = append(mixed, match[1])
			}
		}
	}

	return names, mixed, nil
}

// isEachCallFirst guards against a call that testFunction misses, whose other cases would never run.
func isEachCallFirst(source string) bool {
	return !strings.Contains(testFunction.ReplaceAllString(source, ""), "\tharness.LocalCases(")
}
