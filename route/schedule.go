package route

import (
	"strings"
	"time"

	"github.com/mqbridge/mqb/route/internal/cron"
)

// The variables of a run, for the names of its files.
const (
	runPrefix = "${run:"
	runDate   = "${run:date}"
	runTime   = "${run:time}"
)

const readAll, readNew = "all", "new"

// runPlaceholders stand for the variables until a run has begun.
var runPlaceholders = strings.NewReplacer(runDate, "YYYY-MM-DD", runTime, "YYYYMMDDTHHMMSSZ")

type scheduleKeys struct {
	Cron string `yaml:"cron" required:"true" doc:"Minute, hour, day, month and weekday, as in \"30 2 * * *\". Also @hourly, @daily, @weekly, @monthly, or an interval such as \"@every 30s\"."`
	Zone string `yaml:"zone" default:"UTC" doc:"The time zone of cron, such as Europe/Berlin."`
	Read string `yaml:"read" enum:"all|new" doc:"all: each run reads the input from its start. new: each run continues after the last. The default is all for a query, an API without read.since, a snapshot, static and load_mode: replace, and otherwise new."`
}

// Schedule says when a route reads its input to the end.
type Schedule struct {
	// ReadsAll means that each run begins a new series.
	ReadsAll bool

	times *cron.Schedule
}

// String returns the expression and its zone.
func (s *Schedule) String() string { return s.times.String() }

// Next returns the first time of the schedule after the given one.
func (s *Schedule) Next(after time.Time) time.Time { return s.times.Next(after) }

// Latest returns the last time of the schedule that isn't after now. known is one such time.
func (s *Schedule) Latest(known, now time.Time) time.Time { return s.times.Latest(known, now) }

// Describe says when the route runs, and what a run reads. It is "" for nil.
func (s *Schedule) Describe() string {
	switch {
	case s == nil:
		return ""
	case s.ReadsAll:
		return s.String() + "; each run reads and writes the whole input"
	}

	return s.String() + "; each run reads what is new"
}

// FillRun replaces the variables of a run in a normalized spec.
func (s *Schedule) FillRun(text string, at time.Time) string {
	return strings.NewReplacer(runDate, at.In(s.times.Zone()).Format(time.DateOnly), runTime, at.UTC().Format("20060102T150405Z")).Replace(text)
}

// decodeSchedule sets the schedule of a route that has no other errors.
func (d *decoder) decodeSchedule(n *node, spec *Spec, keys *routeKeys) {
	place := n.findEntry("schedule").value

	zone, err := time.LoadLocation(keys.Schedule.Zone)
	if err != nil || zone == time.Local { //nolint:gosmopolitan // nodes may differ in it
		d.fail(place, "schedule.zone", "is not a time zone", "write a name such as Europe/Berlin or UTC")
		return
	}

	times, err := cron.Parse(keys.Schedule.Cron, zone)
	if err != nil {
		d.fail(place, "schedule.cron", "is not a schedule: "+err.Error(), `write minute, hour, day, month and weekday (0 is Sunday), as in {cron: "30 2 * * *", zone: Europe/Berlin}`)
		return
	}

	source, sink := d.sourceOf(spec), OutputCapabilities(spec, d.types)
	spec.Schedule = &Schedule{times: times, ReadsAll: keys.Schedule.Read == readAll || keys.Schedule.Read == "" && (source.OneResult || sink.Replaces)}
	spec.ExitOnEmpty = true

	switch input := spec.Input.Type; {
	case n.findEntry("exit_on_empty") != nil && !keys.ExitOnEmpty:
		d.fail(place, "schedule", "ends each run at the end of the input, but exit_on_empty is false", "remove exit_on_empty")
	case keys.DeliveryMode == OutboxType:
		d.fail(place, "schedule", "cannot be combined with a shared outbox", "remove delivery_mode: the input keeps its records while the output is down")
	case source.Locality == EveryNode || source.Resume == ResumeNever && !source.EndsItself:
		d.fail(place, "schedule", input+" would miss what arrives between two runs", "let one route write to a table or a topic, and schedule a second one that reads it")
	case keys.Schedule.Read == readAll && source.OnlyChanges != "":
		d.fail(place, "schedule.read", "all starts each run at the beginning, so "+source.OnlyChanges+" would have no effect", "remove one of them")
	case keys.Schedule.Read == readNew && (source.OneResult && !source.Extends || sink.Replaces):
		d.fail(place, "schedule.read", "new needs an input that can continue after its end, and an output without load_mode: replace", "remove it")
	case spec.Schedule.ReadsAll && (source.Resume == ResumeByRedelivery || source.Direct || source.HoldsLog && !source.EndsItself):
		d.fail(place, "schedule.read", input+" cannot be read again from its start", "set read: new")
	case source.HoldsLog && !source.EndsItself:
		d.warnAt(n.findEntry("schedule"), "the source of route "+spec.Name+" keeps its log between two runs, which needs room on its disk")
	}

	if !d.isStored { // FillRun may have replaced its variables
		d.checkRunFiles(place, spec)
	}
}

// checkRunFiles makes sure that a run which reads everything has files of its own. It would stop at those of the run before.
func (d *decoder) checkRunFiles(place *node, spec *Spec) {
	const example = "as in export-" + runDate + ".csv or lake/" + runTime + "/"

	inPath := 0
	for _, leg := range spec.Outputs() {
		repeat := leg.Endpoint.SinkCapabilities().Repeat
		if !spec.Schedule.ReadsAll || repeat != RepeatByTruncation && repeat != RepeatByName {
			continue
		}

		if config := leg.Endpoint.source.findEntry(leg.Endpoint.Type); config != nil && leg.Through == nil {
			inPath = countTexts(config.value, runDate) + countTexts(config.value, runTime)
		}

		if inPath == 0 && (repeat == RepeatByName || spec.ExistingParts != "skip") {
			hint := "name the files after the run, " + example
			if leg.Through != nil {
				hint = "write the files in a route of their own"
			}

			d.fail(place, "schedule", "each run reads the whole input, and would stop at the files of the run before", hint)
			return
		}
	}

	if countTexts(spec.source, runPrefix) > inPath {
		d.fail(place, "schedule", "only "+runDate+" and "+runTime+" exist, and they name the files of a route's single output", "use them there with read: all, "+example)
	}
}

// countTexts counts a text in all values of a node.
func countTexts(n *node, text string) int {
	count := strings.Count(n.text, text)
	for _, item := range n.items {
		count += countTexts(item, text)
	}

	for _, e := range n.entries {
		count += countTexts(e.value, text)
	}

	return count
}
