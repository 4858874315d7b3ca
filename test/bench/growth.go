package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// maxGrowth is how many times the CPU time a job may take if it is ten times as large.
const maxGrowth = 12

// growthJob is work whose size can be chosen.
type growthJob struct {
	name  string // for -only
	title string
	small int // the large size is ten times this
	// measure does the job in an empty directory. It returns the CPU time of each part.
	measure func(ctx context.Context, bin, dir string, size int) ([]growthCost, error)
}

// growthCost is the CPU time of one part of a job. part is "" if there is only one.
type growthCost struct {
	part string
	cpu  time.Duration
}

func growthJobs() []growthJob {
	const (
		deduplicate = `{deduplication: {ttl_seconds: 3600, key: "${payload:id}", store: "%s"}}`
		aggregate   = `{aggregate: {consistency: single_writer, into: total, fields: {n: count}, key: "${payload:id}"}}`
		// No group is complete, so all of them wait until the end of the input.
		join = `{weak_join: {group_by: file_offset, expected_count: 2, timeout_ms: 600000}}`
	)

	return []growthJob{
		{"growth-copy", "files, copy", 100, copyFiles},
		{"growth-copy-long", "files, copy", 1000, copyFiles},
		{"growth-files", "files, run", 100, runRoutes(patternRoute)},
		{"growth-files-node", "files, node", 100, serveRoutes(patternRoute)},
		{"growth-routes", "routes, run", 100, runRoutes(fileRoutes)},
		{"growth-routes-node", "routes, node", 100, serveRoutes(fileRoutes)},
		{"growth-deduplication", "keys, deduplication in memory", 100_000, runKeys(fmt.Sprintf(deduplicate, "memory://"))},
		{"growth-sqlite", "keys, deduplication in SQLite", 20_000, runKeys(fmt.Sprintf(deduplicate, "sqlite://DIR/keys.db"))},
		{"growth-aggregate", "keys, aggregate", 50_000, runKeys(aggregate)},
		{"growth-join", "keys, weak_join", 20_000, runKeys(join)},
	}
}

// measureGrowth prints how the CPU time of the selected jobs grows with their size.
func (w *work) measureGrowth(ctx context.Context) (failed error) {
	head := fmt.Sprintf("\n| growth | sizes | small, CPU s | large, CPU s | factor, at most %d |\n|---|---|---|---|---|\n", maxGrowth)
	for _, job := range growthJobs() {
		if !isSelected(job.name) && (!isSelected("growth") || strings.HasSuffix(job.name, "-long")) {
			continue
		}

		parts, seconds, err := w.alternateSizes(ctx, job)
		if err != nil {
			return fmt.Errorf("%s: %w", job.name, err)
		}

		for _, part := range parts {
			small, large := spreadOf(seconds[0][part]).median, spreadOf(seconds[1][part]).median
			fmt.Printf("%s| %s%s | %d → %d | %.3f | %.3f | %.1f |\n", head, job.title, part, job.small, 10*job.small, small, large, large/small)
			head = ""

			if large > maxGrowth*small {
				failed = errors.Join(failed, fmt.Errorf("%s%s: ten times the size takes %.1f times the CPU time", job.title, part, large/small))
			}
		}
	}

	return failed
}

// alternateSizes runs the small and the large job in turns. It returns the CPU seconds of both, by part.
func (w *work) alternateSizes(ctx context.Context, job growthJob) (parts []string, seconds [2]map[string][]float64, err error) {
	dir := w.filePath("growth")
	seconds = [2]map[string][]float64{{}, {}}
	for range *runs {
		for i, size := range []int{job.small, 10 * job.small} {
			if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o750)); err != nil {
				return nil, seconds, err
			}

			costs, err := job.measure(ctx, w.fenced, dir, size)
			if err != nil {
				return nil, seconds, err
			}

			parts = parts[:0]
			for _, cost := range costs {
				parts = append(parts, cost.part)
				seconds[i][cost.part] = append(seconds[i][cost.part], cost.cpu.Seconds())
			}
		}
	}

	return parts, seconds, nil
}

// routeText returns routes that read the files of writeSmallFiles.
type routeText func(dir string, files int) string

func patternRoute(dir string, _ int) string {
	return fmt.Sprintf("all: {input: {file: {path: %q, format: csv}}, output: null}\n", filepath.Join(dir, "in", "*.csv"))
}

func fileRoutes(dir string, files int) string {
	var text strings.Builder
	for i := range files {
		fmt.Fprintf(&text, "r%d: {input: {file: {path: %q, format: csv}}, output: null}\n", i, smallFile(dir, i))
	}

	return text.String()
}

func smallFile(dir string, i int) string { return filepath.Join(dir, "in", fmt.Sprintf("%d.csv", i)) }

// writeSmallFiles writes files with one record each, and their routes. It returns the file of the routes.
func writeSmallFiles(dir string, files int, routes routeText) (string, error) {
	path := filepath.Join(dir, "routes.yaml")
	err := errors.Join(os.Mkdir(filepath.Join(dir, "in"), 0o750), os.WriteFile(path, []byte(routes(dir, files)), 0o600))
	for i := 0; i < files && err == nil; i++ {
		err = os.WriteFile(smallFile(dir, i), []byte("id\n1\n"), 0o600)
	}

	return path, err
}

func copyFiles(ctx context.Context, bin, dir string, files int) ([]growthCost, error) {
	if _, err := writeSmallFiles(dir, files, patternRoute); err != nil {
		return nil, err
	}

	return measureCommand(ctx, bin, dir, files, "copy", filepath.Join(dir, "in", "*.csv"), "null:")
}

func runRoutes(routes routeText) func(context.Context, string, string, int) ([]growthCost, error) {
	return func(ctx context.Context, bin, dir string, files int) ([]growthCost, error) {
		path, err := writeSmallFiles(dir, files, routes)
		if err != nil {
			return nil, err
		}

		return measureCommand(ctx, bin, dir, files, "run", path)
	}
}

// runKeys passes records with different keys through a middleware. DIR in its text is the job's directory.
func runKeys(middleware string) func(context.Context, string, string, int) ([]growthCost, error) {
	return func(ctx context.Context, bin, dir string, keys int) ([]growthCost, error) {
		rows := []byte("id\n")
		for i := range keys {
			rows = fmt.Appendf(rows, "%d\n", i)
		}

		input, path := filepath.Join(dir, "keys.csv"), filepath.Join(dir, "routes.yaml")
		text := fmt.Sprintf("keys: {input: {file: {path: %q, format: csv, mode: group_subscribe, group_id: keys}, middlewares: [%s]}, output: null}\n",
			input, strings.ReplaceAll(middleware, "DIR", dir))
		if err := errors.Join(os.WriteFile(input, rows, 0o600), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			return nil, err
		}

		return measureCommand(ctx, bin, dir, keys, "run", path)
	}
}

// measureCommand runs mqbctl, and checks that it has written all records.
func measureCommand(ctx context.Context, bin, dir string, records int, args ...string) ([]growthCost, error) {
	args = append(args, "--data-dir", filepath.Join(dir, "state"), "-o", "json")
	run, err := measureRun(ctx, variant{bin: filepath.Join(bin, "mqbctl"), args: func() []string { return args }})
	if err != nil {
		return nil, err
	}

	var summary struct{ Records int }
	if err := json.Unmarshal([]byte(run.out), &summary); err != nil || summary.Records != records {
		return nil, fmt.Errorf("expected %d records, got %s", records, run.out)
	}

	return []growthCost{{cpu: run.cpu}}, nil
}
