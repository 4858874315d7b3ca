// Command suite runs the tests for make, several packages at a time, and fails if one is skipped.
// Its arguments are stages, which have no test in common:
//
//	plain    the tests that need only Go
//	race     with -all, those of them that run with the race detector instead
//	servers  the tests behind the build tag servers; with -all, also those with only some local cases
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"syscall"
)

var (
	only      = flag.String("only", "", "a regular `expression` that a package's directory must match")
	isAll     = flag.Bool("all", false, "divide the tests among all three stages")
	eventsDir = flag.String("events", os.Getenv("MQB_TEST_REPORT"), "`directory` that keeps the events of go test -json")
)

func main() {
	flag.Parse()
	if err := run(flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "suite:", err)
		os.Exit(1)
	}
}

func run(stages []string) error {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}

	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	defer stop()

	wanted, err := regexp.Compile(*only)
	if err != nil {
		return fmt.Errorf("-only: %w", err)
	}

	jobs, err := planJobs(ctx, stages, wanted, *isAll)
	if err != nil {
		return err
	}

	scratch, err := offerScratch()
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)

	results := &report{out: os.Stdout}
	runSideBySide(ctx, jobs, func(next job) { results.add(next.run(ctx, *eventsDir)) })
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	return results.finish()
}
