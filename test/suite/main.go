// Command suite runs the tests for make, several packages at a time, and fails if one is skipped.
// Its arguments are stages, which have no test in common:
//
//	plain    the tests that need only Go
//	race     with -all, those of them that run with the race detector instead
//	servers  the tests behind the build tag servers or //tier:all; with -all, also those with only some local cases
//	soak     the tests and cases behind //tier:soak
//
// CONTRIBUTING.md explains the tags and directives.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"syscall"
	"time"
)

var (
	only      = flag.String("only", "", "a regular `expression` that a package's directory must match")
	isAll     = flag.Bool("all", false, "divide the tests among all stages")
	part      = flag.String("part", "1/1", "run only this `part` of the packages, such as 2/3")
	isList    = flag.Bool("list", false, "print the stage of each test, and run none")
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

	if jobs, err = takePart(jobs, *part); err != nil {
		return err
	}

	if *isList {
		for _, next := range jobs {
			for _, name := range next.tests {
				fmt.Println(next.stage, next.dir, name)
			}
		}

		return nil
	}

	return runJobs(ctx, jobs, os.Stdout)
}

func runJobs(ctx context.Context, jobs []job, out io.Writer) error {
	scratch, err := offerScratch()
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)

	began := time.Now()
	fmt.Fprintf(out, "building the tests in %s, which takes a few minutes the first time\n", binaryDir)
	if err := buildJobs(ctx, jobs, scratch); err != nil {
		return err
	}

	built, results := time.Now(), &report{out: out}
	runSideBySide(ctx, jobs, func(next job) { results.add(next.run(ctx, *eventsDir)) })
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	fmt.Fprintf(out, "\n%.0f s to build, %.0f s to run\n", built.Sub(began).Seconds(), time.Since(built).Seconds())

	return results.finish()
}
