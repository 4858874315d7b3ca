package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// job is a benchmark with several variants. The first one is mqb, and the others are compared with
// it.
type job struct {
	name     string
	rows     int
	variants []variant
	// kept is the number of rows that reach the sink, if a filter drops some.
	kept int
	// before prepares each run and is not measured. count returns the number of rows in the
	// sink, and lines returns them as JSON in any order.
	before func(ctx context.Context) error
	count  func(ctx context.Context) (int, error)
	lines  func(ctx context.Context, yield func(line []byte)) error
	// checkBytes, if it is set, returns an error if a run wrote other bytes than the first.
	checkBytes func(ctx context.Context) error
	// file is the output, if its size is reported.
	file string
	// left lists the peers that cannot do the job.
	left []skippedJob
	// stop, if it is set, ends the servers that no other job needs.
	stop func()
}

type variant struct {
	name string
	bin  string
	args func() []string
	env  []string
	// isPeer exempts a variant from checkBytes.
	isPeer bool
	// until reports whether the work is done, for a program that never ends by itself.
	until func(ctx context.Context) (bool, error)
	// measure replaces all of these for a run that is timed without the start of its program.
	measure func(ctx context.Context) (sample, error)
}

type skippedJob struct{ job, peer, why string }

// result has the measurements of one variant of a job.
type result struct {
	job, variant string
	rate, cpu    spread // rows/s, CPU seconds
	serverCPU    spread
	factor       spread // rate of mqb divided by this one, per round
	cpuFactor    spread // CPU time of this one divided by that of mqb, per round
	rows         int
	rssMiB       float64
	fence        []float64 // percent of the run time, as mqb reports it
}

// runVariants runs each variant once to warm up, and then n rounds of all variants. It counts the
// rows in the sink. After the warm-up, it checks that all variants wrote the same records.
func (j job) runVariants(ctx context.Context, n int) ([]result, error) {
	rates, cpus := make([][]float64, len(j.variants)), make([][]float64, len(j.variants))
	factors, fences := make([][]float64, len(j.variants)), make([][]float64, len(j.variants))
	serverCPUs, rss := make([][]float64, len(j.variants)), make([]float64, len(j.variants))
	cpuFactors := make([][]float64, len(j.variants))
	var ours content
	for i := range n + 1 {
		for k, v := range j.variants {
			s, err := j.runOnce(ctx, v)
			if err != nil {
				return nil, fmt.Errorf("%s, %s: %w", j.name, v.name, err)
			}

			if i == 0 {
				j.variants[k].name += j.sizeNote()
				switch {
				case len(j.variants) == 1:
				case k == 0:
					ours, err = contentOf(ctx, j.lines)
				default:
					err = ours.compareWith(ctx, j.lines)
				}

				if err != nil {
					return nil, fmt.Errorf("%s, %s: %w", j.name, v.name, err)
				}

				continue
			}

			rates[k] = append(rates[k], float64(j.rows)/s.wall.Seconds())
			factors[k] = append(factors[k], rates[0][i-1]/rates[k][i-1])
			cpus[k] = append(cpus[k], s.cpu.Seconds())
			cpuFactors[k] = append(cpuFactors[k], cpus[k][i-1]/cpus[0][i-1])
			serverCPUs[k] = append(serverCPUs[k], s.serverCPU.Seconds())
			rss[k] = max(rss[k], s.rssMiB)
			if f, ok := fenceCost(s.out); ok {
				fences[k] = append(fences[k], f)
			}

			fmt.Fprintf(os.Stderr, "  %s, %s: %.0f rows/s\n", j.name, v.name, float64(j.rows)/s.wall.Seconds())
		}
	}

	out := make([]result, len(j.variants))
	for k, v := range j.variants {
		out[k] = result{job: j.name, variant: v.name, rate: spreadOf(rates[k]), cpu: spreadOf(cpus[k]), serverCPU: spreadOf(serverCPUs[k]),
			factor: spreadOf(factors[k]), cpuFactor: spreadOf(cpuFactors[k]), rows: j.rows, rssMiB: rss[k], fence: fences[k]}
	}

	return out, nil
}

// runOnce prepares and measures one run, and checks the number of rows.
func (j job) runOnce(ctx context.Context, v variant) (sample, error) {
	if err := j.before(ctx); err != nil {
		return sample{}, err
	}

	syscall.Sync()
	s, err := measureRun(ctx, v)
	if err != nil {
		return s, err
	}

	got, err := j.count(ctx)
	if want := cmp.Or(j.kept, j.rows); err == nil && got != want {
		err = fmt.Errorf("%d rows in the sink, want %d", got, want)
	}

	if err == nil && j.checkBytes != nil && !v.isPeer {
		err = j.checkBytes(ctx)
	}

	return s, err
}

const tableHead = `| job | variant | rows/s, median [min..max] | mqb ÷ this | CPU s | CPU µs per row | its CPU ÷ mqb's | servers' CPU s | peak RSS MiB | fence cost % |
|---|---|---|---|---|---|---|---|---|---|`

func (r result) String() string {
	fence := "–"
	if len(r.fence) > 0 {
		fence = fmt.Sprintf("%.2f", spreadOf(r.fence).median)
	}

	return fmt.Sprintf("| %s | %s | %s | %s | %.2f | %.2f | %s | %.2f | %.0f | %s |", r.job, r.variant, r.rate,
		r.factor.asRatio(), r.cpu.median, 1e6*r.cpu.median/float64(r.rows), r.cpuFactor.asRatio(), r.serverCPU.median, r.rssMiB, fence)
}

// work has the data that all jobs share.
type work struct {
	dir          string
	rows         int    // of the current job
	fenced, open string // directories of the builds with and without fencing
	peers        []peer
	servers
}

func (w *work) filePath(name string) string { return filepath.Join(w.dir, name) }

func (w *work) writeSpec(name, text string) (string, error) {
	path := w.filePath(name + ".yaml")
	return path, os.WriteFile(path, []byte(text), 0o644)
}

// mqbVariants returns the variants of mqb for a task. The first one runs twice, to show the
// variation. Others write parts, do not wait for the disk, or have no fencing.
func (t task) mqbVariants(w *work) []mqbVariant {
	switch {
	case *before != "":
		parts := t.kafka != "" && t.out != ""
		return []mqbVariant{{"mqb", w.fenced, parts, ""}, {"mqb before", *before, parts, ""}, {"mqb again (A/A)", w.fenced, parts, ""}}
	case t.kind >= tableCopied:
		return []mqbVariant{{"mqb", w.fenced, false, ""}}
	case t.kafka != "" && t.out != "": // a file has one partition
		return []mqbVariant{{"mqb, parts", w.fenced, true, ""}, {"mqb, parts, again (A/A)", w.fenced, true, ""}, {"mqb, parts, no comparisons", w.open, true, ""}}
	case t.out != "":
		return []mqbVariant{{"mqb", w.fenced, false, ""}, {"mqb again (A/A)", w.fenced, false, ""}, {"mqb, fsync: off", w.fenced, false, ", fsync: off"},
			{"mqb, parts", w.fenced, true, ""}, {"mqb, no comparisons", w.open, false, ""}}
	}

	return []mqbVariant{{"mqb", w.fenced, false, ""}, {"mqb again (A/A)", w.fenced, false, ""}, {"mqb, no comparisons", w.open, false, ""}}
}

type mqbVariant struct {
	name, bin string
	parts     bool
	more      string // keys of the file
}

// newJob returns a job for a task, with the variants of mqb and the peers that can do it.
func (w *work) newJob(name string, t task) (job, error) {
	j := job{name: name, rows: w.rows}
	for i, o := range t.mqbVariants(w) {
		spec, err := w.writeSpec(fmt.Sprintf("mqb-%d", i), t.mqbRoute(o.parts, o.more))
		if err != nil {
			return job{}, err
		}

		j.variants = append(j.variants, variant{name: o.name, bin: filepath.Join(o.bin, "mqbctl"), args: func() []string {
			return []string{"run", spec, "--data-dir", w.filePath("state"), "-o", "json"}
		}})
	}

	for _, p := range w.peers {
		if !appliesTo(p, t) {
			continue
		}

		v, why, err := p.variant(w, t)
		switch {
		case err != nil:
			return job{}, fmt.Errorf("%s: %w", p.name(), err)
		case why != "":
			j.left = append(j.left, skippedJob{name, p.name(), why})
		default:
			v.name = p.name()
			j.variants = append(j.variants, v)
		}
	}

	return j, nil
}

// cleanOutput deletes the output and the state of the previous run.
func (w *work) cleanOutput(context.Context) error {
	for _, d := range []string{"out", "state"} {
		if err := os.RemoveAll(w.filePath(d)); err != nil {
			return err
		}
	}

	return os.MkdirAll(w.filePath("out"), 0o755)
}
