package api

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/lease"
)

var (
	descNextRun = prometheus.NewDesc("mqb_schedule_next_timestamp_seconds",
		"When the next run of a scheduled route is due. It is in the past while the previous run holds it up.", []string{"route"}, nil)
	descCompleteRun = prometheus.NewDesc("mqb_schedule_complete_timestamp_seconds",
		"When the last complete run of a scheduled route ended.", []string{"route"}, nil)
)

// Schedule describes the runs of a route that has a schedule. Its times are from the clock of the scheduler's node.
type Schedule struct {
	// Times is the expression with its zone. Reads is all or new.
	Times string `json:"times"`
	Reads string `json:"reads"`
	// Next is zero until the scheduler has seen the schedule. If it has passed, a run is waiting for its turn.
	Next time.Time `json:"next,omitzero"`
	// Requested is true if a run was triggered and hasn't begun.
	Requested bool `json:"requested,omitempty"`
	// Current is nil between runs, and Last until one has ended.
	Current *lease.ScheduledRun `json:"current,omitempty"`
	Last    *lease.ScheduledRun `json:"last,omitempty"`
	// Succeeded is when the last complete run ended.
	Succeeded time.Time `json:"succeeded,omitzero"`
}

// Triggered is the answer of POST /v1/routes/{route}/trigger.
type Triggered struct {
	Route string `json:"route"`
	// Run is the number that the run will have.
	Run uint64 `json:"run"`
}

func (s *Server) triggerRoute(r *http.Request) (any, error) {
	setsBack, err := parseBool(r.URL.Query(), "set_back")
	if err != nil {
		return nil, err
	}

	name := r.PathValue("route")
	number, err := s.cfg.Catalog.Trigger(r.Context(), name, catalog.TriggerOptions{SetsBack: setsBack})

	return Triggered{Route: name, Run: number}, err
}

// scheduleOf returns nil for a route without a schedule.
func scheduleOf(runs lease.Runs, about About) *Schedule {
	if about.Schedule == nil {
		return nil
	}

	schedule := &Schedule{Times: about.Schedule.String(), Reads: "new", Next: runs.Next, Requested: runs.Requested, Succeeded: runs.Succeeded}
	if about.Schedule.ReadsAll {
		schedule.Reads = "all"
	}

	if runs.IsRunning() {
		schedule.Current = &runs.Current
	}

	if runs.Last.Number != 0 {
		schedule.Last = &runs.Last
	}

	return schedule
}

// isResting reports whether a route waits for its next run.
func (s *Snapshot) isResting(name string, about About) bool {
	route := s.Routes[name]
	return about.Schedule != nil && about.Enabled && !route.Paused && !route.Runs.IsRunning()
}

// DescribeLast says when the last run began, and how it went.
func (s *Schedule) DescribeLast(zone *time.Location) string {
	switch run := s.Last; {
	case run == nil:
		return "none"
	case run.Failed && s.Succeeded.IsZero():
		return formatRunTime(run.Began, zone) + ", failed"
	case run.Failed:
		return formatRunTime(run.Began, zone) + ", failed (the last complete one ended " + formatRunTime(s.Succeeded, zone) + ")"
	default:
		return formatRunTime(run.Began, zone) + ", complete after " + max(run.Ended.Sub(run.Began).Round(time.Second), time.Second).String()
	}
}

// DescribeNext says when the next run begins, in the zone of now.
func (s *Schedule) DescribeNext(now time.Time) string {
	next := formatRunTime(s.Next, now.Location())
	if s.Requested {
		next = "requested"
	} else if s.Next.IsZero() {
		next = "not planned yet"
	} else if !s.Next.After(now) {
		next = "due since " + next
	}

	if s.Current != nil {
		next += ", after the run that began " + formatRunTime(s.Current.Began, now.Location())
	}

	return next
}

func formatRunTime(at time.Time, zone *time.Location) string {
	return at.In(zone).Format("2006-01-02 15:04:05 MST")
}

func collectSchedules(ch chan<- prometheus.Metric, schedules map[string]lease.Runs) {
	for name, runs := range schedules {
		if !runs.Next.IsZero() {
			ch <- gauge(descNextRun, float64(runs.Next.Unix()), name)
		}

		if !runs.Succeeded.IsZero() {
			ch <- gauge(descCompleteRun, float64(runs.Succeeded.Unix()), name)
		}
	}
}
