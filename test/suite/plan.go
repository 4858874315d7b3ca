package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// concurrent matches the packages where goroutines meet.
var concurrent = regexp.MustCompile(`^((message|actors|cluster|middleware)(/.*)?|lease(/(kv|leasetest|memory|raft))?|checkpoint(/(memory|coordinator))?)$`)

// sequential is among them by its path, but only computes.
const sequential = "cluster/plan"

// withoutRace has tests of concurrent packages that run without the race detector.
var withoutRace = []string{
	// These have one goroutine, and would take minutes.
	"TestJoinedStepsDoWhatEachDoesAlone", "TestJoinedStepsDoWhatEachDoesAloneWithOddRecords", "TestJoinedStepsLeaveGrowthToEachStep",
	"TestJoinedStepsAllocateNothingForARecord", "TestJoinedStepsWarnOfARecordAfterTheOneThatStopsTheRoute", "FuzzJoinedSteps",

	"TestAFullRestartAtNewAddressesKeepsEverything",  // the detector sees a race of a library
	"TestTenThousandPartitionsArePlacedAndTakenOver", // it would take over a minute

	// These only compute, which takes far longer with the detector.
	"TestABatchOfBombsBelowTheLimitStopsItsRouteAndNotTheNode",
	"TestChangesGiveTheRowsOfAFreshCopy",
	"TestDecompressionBombIsRefusedBeforeItsBytesAreThere",
	"TestEachStepBoundsItsWorstBatch",
	"TestLargeResultsAreReadAgainFromSeveralPages",
}

// slowest start first, so that none of them runs alone at the end.
var slowest = []string{
	"test/system/dbsync", "test/system/e2e", "connectors/sqlx", "connectors/kafka", "cmd/mqbctl", "connectors/amqp", "test/system/seeds",
	"test/system/scenarios", "connectors/aws", "lease/raft", "test/release",
	"test/system/pairs", "test/system/rows", "test/system/console", "test/simulation", "test/system/tutorial", "test/system/histories",
}

// planJobs returns the jobs of the stages, for the module in the working directory.
func planJobs(ctx context.Context, stages []string, wanted *regexp.Regexp, isAll bool) ([]job, error) {
	list := exec.CommandContext(ctx, "go", "list", "-find", "-tags", "servers", "-f", ".{{slice .ImportPath (len .Module.Path)}}:{{.ImportPath}}", "./...")
	list.Stderr = os.Stderr
	dirs, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("list packages: %w", err)
	}

	var jobs []job
	for line := range strings.FieldsSeq(string(dirs)) {
		dir, importPath, _ := strings.Cut(line, ":")
		if dir = filepath.Clean(dir); !wanted.MatchString(dir) {
			continue
		}

		all, err := packageJobs(dir, filepath.Base(importPath), isAll)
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

// packageJobs gives each test of a package to one job. isAll says that the stages race and servers run too.
func packageJobs(dir, name string, isAll bool) ([]job, error) {
	tests, usesPrograms, err := readTests(dir)
	if err != nil {
		return nil, err
	}

	var jobs []job
	add := func(stage string, race bool, run, skip []string) {
		i := slices.IndexFunc(jobs, func(j job) bool { return j.stage == stage && j.race == race })
		if i < 0 {
			i, jobs = len(jobs), append(jobs, job{stage: stage, dir: dir, name: name, race: race, usesPrograms: usesPrograms})
		}

		jobs[i].tests, jobs[i].omitted = append(jobs[i].tests, run...), append(jobs[i].omitted, skip...)
	}

	for _, next := range tests {
		race := isAll && concurrent.MatchString(dir) && dir != sequential && !slices.Contains(withoutRace, next.name)
		stage := "plain"
		switch {
		case next.tier == "soak":
			add("soak", race, []string{next.name}, nil)
			continue
		case next.needsServers, isAll && next.hasLocalCases, next.tier == "all" && !race:
			stage = "servers"
		case race:
			stage = "race"
		}

		add(stage, race, []string{next.name}, next.soakCases)
		if len(next.soakCases) > 0 {
			add("soak", race, next.soakCases, nil)
		}
	}

	return jobs, nil
}

// takePart deals the jobs out in turn, and returns those of one part, such as 2/3.
func takePart(jobs []job, part string) (taken []job, err error) {
	var number, parts int
	if _, err := fmt.Sscanf(part, "%d/%d", &number, &parts); err != nil || number < 1 || number > parts {
		return nil, fmt.Errorf("-part %q is not a part such as 2/3", part)
	}

	for i := number - 1; i < len(jobs); i += parts {
		taken = append(taken, jobs[i])
	}

	return taken, nil
}
