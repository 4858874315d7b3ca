package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
)

// binaryDir keeps the test binaries between runs. Go links one again only if its code has changed.
const binaryDir = "bin/test"

// buildJobs builds all that the jobs run, and sets their binary. It ends before the first test starts, so
// that no compiler starves a cluster.
func buildJobs(ctx context.Context, jobs []job, scratch string) error {
	root, err := filepath.Abs(binaryDir)
	if err != nil {
		return err
	}

	// Each call of go reads all dependencies, so one builds many packages. Their names must differ.
	calls, namesakes := map[string][]string{}, map[string]int{}
	for i, next := range jobs {
		variant, flags := next.variant()
		name := next.name + ".test"
		dir := filepath.Join(root, variant, strconv.Itoa(namesakes[variant+name]))
		namesakes[variant+name]++

		if calls[dir] == nil {
			// The linter runs go vet.
			calls[dir] = append([]string{"test", "-c", "-vet=off", "-ldflags=-s -w", "-o", dir + "/"}, flags...)
		}

		calls[dir] = append(calls[dir], "./"+next.dir)
		jobs[i].binary = filepath.Join(dir, name)
	}

	for _, dir := range slices.Sorted(maps.Keys(calls)) {
		if err := runGo(ctx, calls[dir]...); err != nil {
			return err
		}
	}

	if !slices.ContainsFunc(jobs, func(j job) bool { return j.usesPrograms }) {
		return nil
	}

	return buildPrograms(ctx, root, scratch)
}

// variant returns a name for the way in which the job is built, and the flags for it.
func (j job) variant() (name string, flags []string) {
	name = "plain"
	if j.stage == "servers" || j.stage == "soak" {
		name, flags = "servers", []string{"-tags=servers"}
	}

	if j.race {
		return name + "-race", append(flags, "-race")
	}

	return name, flags
}

// buildPrograms puts mqbd and mqbctl where harness.BuildPrograms looks for them.
func buildPrograms(ctx context.Context, root, scratch string) error {
	for _, tags := range []string{"", "mqbhooks"} {
		dir := filepath.Join(root, "programs", tags)
		if err := runGo(ctx, "build", "-tags="+tags, "-ldflags=-s -w", "-o", dir+"/", "./cmd/mqbd", "./cmd/mqbctl"); err != nil {
			return err
		}

		for _, name := range []string{"mqbd", "mqbctl"} {
			if err := os.Symlink(filepath.Join(dir, name), filepath.Join(scratch, name+"-"+tags)); err != nil {
				return err
			}
		}
	}

	return nil
}

func runGo(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, "go", args...)
	endAsGroup(cmd)

	// Fewer collections make the compiler and the linker faster. The tests keep the default.
	cmd.Env = append(os.Environ(), "GOGC=400")
	if slices.Contains(args, "-race") {
		cmd.Env = append(cmd.Env, "CGO_ENABLED=1")
	}

	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go %s: %w\n%s", args[0], err, out)
	}

	return nil
}
