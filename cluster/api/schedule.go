package api

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mqbridge/mqb/lease"
)

var (
	descNextRun = prometheus.NewDesc("mqb_schedule_next_timestamp_seconds",
		"When the next run of a scheduled route is due. It is in the past while the run before holds it up.", []string{"route"}, nil)
	descCompleteRun = prometheus.NewDesc("mqb_schedule_complete_timestamp_seconds",
		"When the last complete run of a scheduled route ended.", []string{"route"}, nil)
)

// Schedule describes the runs of a route that has a schedule. Its times are from the clock of the scheduler's node.
type Schedule struct {
	// Text is the expression with its zone, and what a run reads.
	Text string `json:"text"`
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
	name := r.PathValue("route")
	number, err := s.cfg.Catalog.Trigger(r.Context(), name)

	return Triggered{Route: name, Run: number}, err
}

// scheduleOf returns nil for a route without a schedule.
func scheduleOf(runs lease.Runs, about About) *Schedule {
	if about.Schedule == "" {
		return nil
	}

	schedule := &Schedule{Text: about.Schedule, Next: runs.Next, Requested: runs.Requested, Succeeded: runs.Succeeded}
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
	return about.Schedule != "" && about.Enabled && !route.Paused && !route.Runs.IsRunning()
}

// Describe says how the last run went, and when the next one begins, in the zone of now.
func (s *Schedule) Describe(now time.Time) (last, next string) {
	format := func(at time.Time) string { return at.In(now.Location()).Format("2006-01-02 15:04:05 MST") }

	switch run := s.Last; {
	case run == nil:
		last = "none has ended yet"
	case run.Failed && s.Succeeded.IsZero():
		last = format(run.Began) + ", failed"
	case run.Failed:
		last = format(run.Began) + ", failed; the last complete one ended at " + format(s.Succeeded)
	default:
		last = format(run.Began) + ", complete after " + max(run.Ended.Sub(run.Began).Round(time.Second), time.Second).String()
	}

	switch isDue := s.Requested || !s.Next.IsZero() && !s.Next.After(now); {
	case isDue && s.Current != nil:
		next = "when the current one ends"
	case isDue:
		next = "due now"
	case s.Next.IsZero():
		next = "not planned yet"
	default:
		next = format(s.Next)
	}

	if s.Current != nil {
		next += "; the current one began at " + format(s.Current.Began)
	}

	return last, next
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
