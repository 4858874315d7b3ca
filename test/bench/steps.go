package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/zeebo/xxh3"
)

// ordinarySteps keep all rows.
const ordinarySteps = `[{filter: 'amount > 0 && country != "XX"'}, {cast: {id: int, amount: "decimal(12,2)", active: bool, attributes: json}},
	{hash: {fields: [first_name], key: bench}}, {format_date: {fields: [created_at], format: "%d.%m.%Y %H:%M"}}, {rename: {first_name: customer}}]`

// busyStep takes about as long as twenty ordinary ones.
const busyStep = `{replace: {fields: [attributes], pattern: '(\w{1,8}\W{0,4}){1,8}#', with: ''}}`

// busyFiles is the number of partitions of a busy route that has many.
const busyFiles = 100

// stepsRoute returns the measured route. keys is "" or ends with a comma.
func (w *work) stepsRoute(in, steps, keys string) string {
	return fmt.Sprintf("orders: {%s exit_on_empty: true, input: {file: {path: %q, format: raw}, steps: %s}, output: {file: {path: %q, format: raw}}}\n",
		keys, in, strings.ReplaceAll(steps, "\n\t", " "), w.outputPath())
}

// stepsJob compares the default number of workers with one.
func (w *work) stepsJob(title, steps string) func(context.Context) (job, error) {
	return func(context.Context) (job, error) {
		_, in, err := writeFixture(w.dir, w.rows)
		if err != nil {
			return job{}, err
		}

		j := w.newOrderedJob(title)
		err = errors.Join(
			w.addRun(&j, "mqb", w.fenced, w.stepsRoute(in, steps, "")),
			w.addRun(&j, "mqb, concurrency: 1", w.fenced, w.stepsRoute(in, steps, "concurrency: 1,")))
		if *before != "" {
			err = errors.Join(err, w.addRun(&j, "mqb before", *before, w.stepsRoute(in, steps, "")))
		}

		return j, err
	}
}

// neighborJob measures a route with one worker, alone and beside a route that wants all CPUs.
func (w *work) neighborJob(context.Context) (job, error) {
	w.rows /= 5
	_, in, err := writeFixture(w.dir, w.rows)
	if err != nil {
		return job{}, err
	}

	whole, parts, err := w.writeBusyInput(in)
	if err != nil {
		return job{}, err
	}

	j, own := w.newOrderedJob("five steps with one worker"), w.stepsRoute(in, ordinarySteps, "concurrency: 1,")
	for _, busy := range []struct{ name, path, keys string }{
		{"alone", "", ""},
		{"beside a costly route", whole, ""},
		{"beside 16 workers", whole, "concurrency: 16,"},
		{"beside 256 workers", whole, "concurrency: 256,"},
		{fmt.Sprintf("beside %d partitions", busyFiles), parts, ""},
	} {
		text := own
		if busy.path != "" {
			text += fmt.Sprintf("busy: {%s batch_size: 256, input: {file: {path: %q, format: raw}, steps: [%s]}, output: null}\n", busy.keys, busy.path, busyStep)
		}

		if err := w.addRun(&j, busy.name, w.fenced, text); err != nil {
			return job{}, err
		}
	}

	// The busy route never ends, so the others run until their output is as large as that of the first.
	var size int64
	count := j.count
	j.count = func(ctx context.Context) (int, error) {
		size = max(size, fileSize(w.outputPath()))
		return count(ctx)
	}

	for i := 1; i < len(j.variants); i++ {
		j.variants[i].until = func(context.Context) (bool, error) { return fileSize(w.outputPath()) >= size, nil }
	}

	return j, nil
}

// writeBusyInput writes a fixture five times into one file, and as much into many. It returns their paths.
func (w *work) writeBusyInput(fixture string) (whole, parts string, err error) {
	text, err := os.ReadFile(fixture) // #nosec G304 -- a file of the benchmark
	if err != nil {
		return "", "", err
	}

	const copies = 5
	whole, part := w.filePath("busy.jsonl"), text[:bytes.LastIndexByte(text[:copies*len(text)/busyFiles], '\n')+1]
	err = os.WriteFile(whole, bytes.Repeat(text, copies), 0o600)
	for i := 0; i < busyFiles && err == nil; i++ {
		err = os.WriteFile(w.filePath(fmt.Sprintf("busy-%d.jsonl", i)), part, 0o600)
	}

	return whole, w.filePath("busy-*.jsonl"), err
}

func fileSize(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}

	return info.Size()
}

// newOrderedJob returns a job without variants, all of whose runs must write the same bytes in the same order.
func (w *work) newOrderedJob(title string) job {
	var first uint64
	checkBytes := func(ctx context.Context) error {
		digest := xxh3.New()
		if err := w.eachOutput(ctx, func(r io.Reader) error { _, err := io.Copy(digest, r); return err }); err != nil {
			return err
		}

		if first == 0 {
			first = digest.Sum64()
		} else if digest.Sum64() != first {
			return errors.New("its output differs from that of the first run")
		}

		return nil
	}

	return job{name: w.jobTitle(title), rows: w.rows, before: w.cleanOutput, count: w.countLines, lines: w.readLines, checkBytes: checkBytes}
}

// addRun adds a variant that runs routes with mqbctl.
func (w *work) addRun(j *job, name, bin, routes string) error {
	spec, err := w.writeSpec(fmt.Sprintf("steps-%d", len(j.variants)), routes)
	j.variants = append(j.variants, variant{name: name, bin: filepath.Join(bin, "mqbctl"), args: func() []string {
		return []string{"run", spec, "--data-dir", w.filePath("state"), "-o", "json"}
	}})

	return err
}
