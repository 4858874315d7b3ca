//go:build servers

package histories

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

//tier:soak postgres18|mysql
func TestHistories(t *testing.T) {
	program := findProgram(t)

	type run struct {
		source         system
		targets, seeds string
	}

	runs := []run{
		{postgres, "postgres,sqlite,route", "2"},
		{postgres18, "postgres18,sqlite,route", "13-24"},
		{mysql, "mysql,postgres,route", "1-6"},
		{mariadb, "mariadb,postgres,route", "9"},
	}
	if setting("SEEDS", "")+setting("FILES", "") != "" {
		runs = append(runs, run{source: mysql84, targets: "mysql84,sqlite,route"})
	}

	for _, run := range runs {
		t.Run(string(run.source), func(t *testing.T) {
			histories := listHistories(t, run.source, run.seeds)
			stages := newStages(t, program, run.source, setting("TARGETS", run.targets), min(len(histories), number(t, setting("WORKERS", "8"))))

			distribute(stages, histories, func(s stage, h *history) {
				if h.result = s.play(h.script); h.result.err != nil {
					t.Errorf("%s: %v", h.name, h.result.err)
					h.save(t, "")
				}

				// Thousands of histories would fill the memory.
				h.result.writer, h.result.followers = writer{}, nil
			})

			summarize(t, histories)
			if setting("RULES", "") != "" {
				searchDisks(t, stages[0])
			}

			limit := seconds(t, "SHRINK", "60")
			distribute(stages, groupFailures(histories), func(s stage, group []*history) { report(t, s, group, limit) })
		})
	}
}

func setting(name, fallback string) string { return cmp.Or(os.Getenv("MQB_HISTORY_"+name), fallback) }

func number(t *testing.T, text string) int {
	value, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}

	return value
}

func seconds(t *testing.T, name, fallback string) time.Duration {
	return time.Duration(number(t, setting(name, fallback))) * time.Second
}

func findProgram(t *testing.T) string {
	path := setting("PROGRAM", "")
	if path == "" {
		path = filepath.Join(t.TempDir(), "mqbctl")
		harness.BuildPrograms(t, "", filepath.Dir(path))
	}

	path, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}

	return path
}

type history struct {
	name string
	// selector is the variable that plays it alone.
	selector string
	script   func(*player)
	result   *player
}

func listHistories(t *testing.T, source system, defaultSeeds string) (histories []*history) {
	seeds, pattern := setting("SEEDS", ""), setting("FILES", "")
	if seeds == "" && pattern == "" {
		seeds, pattern = defaultSeeds, filepath.Join("testdata", string(source), "*.sql")
		if source == postgres18 || source == mariadb {
			histories = append(histories, listSeeded(1, "both")...)
		}
	}

	paths, _ := filepath.Glob(pattern)
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}

		histories = append(histories, &history{name: filepath.Base(path), selector: "MQB_HISTORY_FILES=" + path, script: fixed(string(text))})
	}

	for _, part := range strings.Fields(strings.ReplaceAll(seeds, ",", " ")) {
		from, to, _ := strings.Cut(strings.Replace(part, "+", "-", 1), "-")
		first, last := number(t, from), number(t, cmp.Or(to, from))
		if strings.Contains(part, "+") {
			last += first - 1
		}

		for seed := first; seed <= last; seed++ {
			histories = append(histories, listSeeded(seed, setting("RULES", ""))...)
		}
	}

	if len(histories) == 0 {
		t.Fatal("no history matches")
	}

	return histories
}

// listSeeded returns the histories of a seed for a value of MQB_HISTORY_RULES.
func listSeeded(seed int, rules string) []*history {
	name, selector := fmt.Sprint(seed), fmt.Sprint("MQB_HISTORY_SEEDS=", seed)

	switch control := "-- " + rules; {
	case rules == "":
		return []*history{{name: name, selector: selector, script: generate(uint64(seed), "")}}
	case control == withRules, control == withExclusions:
		return []*history{{name: name + "-" + rules, selector: "MQB_HISTORY_RULES=" + rules + " " + selector, script: generate(uint64(seed), control)}}
	}

	return append(listSeeded(seed, "rules"), listSeeded(seed, "exclusions")...)
}

// fixed plays one step from each line. The source must accept them all, or a typo would test nothing.
func fixed(text string) func(*player) {
	return func(p *player) {
		for line := range strings.Lines(text) {
			if step := strings.Trim(line, " \t\n;"); step != "" && !p.do(step) && p.err == nil {
				p.err = fmt.Errorf("%s: %w", step, errRefused)
			}
		}
	}
}

func newStages(t *testing.T, program string, source system, targets string, count int) []stage {
	stages, newSource, patience := make([]stage, count), startServer(t, source), seconds(t, "PATIENCE", "60")
	for i := range stages {
		stages[i] = stage{number: i, program: program, dir: t.TempDir(), source: newSource(), patience: patience,
			hasRoute: strings.Contains(targets, string(captureRoute))}
	}

	for _, target := range filter(strings.Split(targets, ","), func(name string) bool { return system(name) != captureRoute }) {
		newTarget := startServer(t, system(target))
		for i := range stages {
			stages[i].targets = append(stages[i].targets, newTarget())
		}
	}

	return stages
}

// distribute gives each job to the next free stage.
func distribute[T any](stages []stage, jobs []T, work func(stage, T)) {
	queue := make(chan T)

	var workers sync.WaitGroup
	for _, stage := range stages {
		workers.Go(func() {
			for job := range queue {
				work(stage, job)
			}
		})
	}

	for _, job := range jobs {
		queue <- job
	}

	close(queue)
	workers.Wait()
}

func summarize(t *testing.T, histories []*history) {
	var passed, steps, refused, views, routes, stopped, compared int

	for _, history := range histories {
		result := history.result
		steps, refused, views = steps+len(result.steps), refused+result.refused, views+result.views
		if result.err == nil {
			passed++
		}

		if result.route != nil {
			routes, compared = routes+1, compared+result.route.compared
			if result.route.hasStopped {
				stopped++
			}
		}
	}

	t.Logf("%d of %d histories pass; steps: %d, and %d refused; views: %d; routes that stopped: %d; equal tables of routes: %d",
		passed, len(histories), steps, refused, views, stopped, compared)

	// A single history may be too short for either.
	if len(histories) > 1 && (views == 0 || routes > 0 && compared == 0) {
		t.Error("the judges have seen no view of a target, or no table of a route")
	}
}

func groupFailures(histories []*history) (groups [][]*history) {
	for _, failed := range filter(histories, func(h *history) bool { return h.result.err != nil }) {
		index := slices.IndexFunc(groups, func(group []*history) bool { return group[0].result.err.Error() == failed.result.err.Error() })
		if index < 0 {
			index, groups = len(groups), append(groups, nil)
		}

		groups[index] = append(groups[index], failed)
	}

	return groups
}

// report shrinks and prints the shortest of the histories that failed in one way.
func report(t *testing.T, s stage, group []*history, limit time.Duration) {
	shortest := slices.MinFunc(group, func(a, b *history) int { return len(a.result.steps) - len(b.result.steps) })
	cause, ok := errors.AsType[*failure](shortest.result.err)
	if !ok {
		return
	}

	steps := ""
	if limit > 0 {
		shortest.result = s.shrink(shortest.result, cause, limit)
		shortest.save(t, "-shrunk")
		cause, _ = errors.AsType[*failure](shortest.result.err)
		steps = "\n\n" + strings.Join(shortest.result.steps, "\n")
	}

	var names []string
	for _, failed := range group {
		names = append(names, failed.name)
	}

	t.Errorf("=== %v (%s)\n%s%s\n\n%s\n\n%s MQB_HISTORY_TARGETS=%s go test -tags servers -run '%s$' ./test/system/histories\n",
		cause, strings.Join(names, ","), cause.detail, steps, lastLines(cause.log, 6), shortest.selector, cause.target, t.Name())
}

// save writes a failed history into MQB_HISTORY_LOGS.
func (h *history) save(t *testing.T, suffix string) {
	dir := setting("LOGS", "")
	cause, ok := errors.AsType[*failure](h.result.err)
	if dir == "" || !ok {
		return
	}

	path := filepath.Join(dir, fmt.Sprintf("%s-%s%s", h.result.source.system, h.name, suffix))
	if err := errors.Join(os.MkdirAll(dir, 0o755),
		os.WriteFile(path+".sql", []byte(strings.Join(h.result.steps, "\n")+"\n"), 0o644),
		os.WriteFile(path+".log", fmt.Appendf(nil, "%v\n%s\n%s\n", cause, cause.detail, cause.log), 0o644)); err != nil {
		t.Error(err)
	}
}
