//go:build servers

package release

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// The results of these scenarios are the same whether or not the stored next time has passed.
func scheduleScenarios() []scenario {
	scheduled := func(output, schedule string) string {
		return strings.Replace(routeText("", output), "exit_on_empty: true", "schedule: "+schedule, 1)
	}

	return []scenario{
		{
			name: "schedule-running", route: scheduled(`file: {path: "$DIR/out-${run:time}", name_by: source_position, format: json}`, `{cron: "@every 1s", read: all}`),
			onNode: true, hook: secondPromise, stores: []string{aPosition, aPromise, `"current":\{"number":1,`}, resume: resumeRun,
		},
		{
			name: "schedule-resting", route: scheduled(sqliteOutput, `{cron: "30 2 1 1 *", zone: Europe/Berlin, read: new}`), sqlBefore: sqliteOrders,
			stores: []string{aPosition, `"last":\{"number":1,`}, begin: beginRest, resume: resumeRest,
		},
	}
}

// resumeRun lets the interrupted run complete its folder, and removes those of later runs.
func resumeRun(s *site, _ fixture) {
	interrupted, err := filepath.Glob(s.path("out-*"))
	must(s.t, err)

	f := s.newFleet()
	must(s.t, f.Start(nodeName))
	s.awaitRun(f, 2)
	f.StopAll()

	all, err := filepath.Glob(s.path("out-*"))
	must(s.t, err)
	for _, dir := range all {
		if !slices.Contains(interrupted, dir) {
			must(s.t, os.RemoveAll(dir))
		}
	}
}

func beginRest(s *site) {
	f := s.newFleet()
	must(s.t, f.Start(nodeName))
	fleettest.Apply(s.t, f, s.expand(s.route))
	s.awaitRun(f, s.trigger(f))
	f.Kill(nodeName)
}

func resumeRest(s *site, _ fixture) {
	f := s.newFleet()
	must(s.t, f.Start(nodeName))
	s.awaitRun(f, 1) // that of the release
	s.awaitRun(f, s.trigger(f))
	f.StopAll()
}

// trigger requests a run, and returns its number.
func (s *site) trigger(f *fleet.Fleet) int {
	out, err := f.Ctl(s.t.Context(), "trigger", "orders", "-o", "json")
	must(s.t, err)
	return fromJSON[struct{ Run int }](s.t, out).Run
}

// awaitRun waits until the run with this number, or a later one, has succeeded.
func (s *site) awaitRun(f *fleet.Fleet, number int) {
	harness.Eventually(s.t, deadline, func() error {
		out, err := f.Ctl(s.t.Context(), "routes", "-o", "json")
		if err != nil {
			return err
		}

		var answer struct {
			Routes [1]struct {
				Schedule struct {
					Last struct {
						Number int
						Failed bool
					}
				}
			}
		}
		must(s.t, json.Unmarshal(out, &answer))
		if last := answer.Routes[0].Schedule.Last; last.Number < number || last.Failed {
			return fmt.Errorf("run %d has not succeeded: %s", number, out)
		}

		return nil
	})
}
