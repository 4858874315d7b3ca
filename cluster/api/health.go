package api

import (
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
)

// routeHealth has what the checks of one route look at.
type routeHealth struct {
	route               *Route
	about               About
	findings            []*finding
	isPaused, isFlowing bool
	// working counts the partitions that run or are done, without trouble.
	working int
}

// healthChecks returns the checks of a route of RoutesView. They use only the statuses.
func (s *Snapshot) healthChecks(route *Route, about map[string]About) []HealthCheck {
	rows := slices.DeleteFunc(s.Leases(about).Leases, func(l Lease) bool { return l.Route != route.Name })
	finder := s.newTroubleFinder()
	h := routeHealth{route: route, about: about[route.Name], isPaused: s.Routes[route.Name].Paused || !about[route.Name].Enabled}
	if !h.isPaused {
		h.findings, h.isFlowing = finder.ofRoute(route.Name, h.about, rows)
	}

	for i, row := range rows {
		found := finder.ofPartition(&rows[i])
		if (row.State == lease.StateRunning || row.State == lease.StateDone) && (found == nil || found.isRemark()) {
			h.working++
		}
	}

	written := "It is open, and has had nothing to write."
	if route.Written > 0 {
		written = "It has taken " + wording.Count(int(route.Written), "record") + ", and reports no error."
	}

	checks := []HealthCheck{
		h.configuration(),
		h.owners(),
		h.part("Input", cause.Input, "It is open, and reports no error."),
		h.part("Steps", cause.Step, "No middleware stops the route."),
		h.part("Output", cause.Output, written),
	}

	// Not every route has these, so they appear only with trouble.
	for _, other := range []struct {
		name string
		side cause.Side
	}{{"Dead letters", cause.DeadLetters}, {"Checkpoint store", cause.Store}, {"Coordinator", cause.Coordinator}, {"Run", ""}} {
		if check, hasFailed := h.failure(other.name, atSide(other.side)); hasFailed {
			checks = append(checks, check)
		}
	}

	return append(checks, h.guarantee(), h.freshness())
}

func ofKinds(kinds ...cause.Kind) func(*finding) bool {
	return func(f *finding) bool { return slices.Contains(kinds, f.Kind) }
}

// atSide leaves out the findings that have checks of their own.
func atSide(side cause.Side) func(*finding) bool {
	hasOwnCheck := ofKinds(cause.Invalid, kindStale, kindWedged, kindSuspended, kindUnassigned)
	return func(f *finding) bool { return f.Side == side && !hasOwnCheck(f) }
}

// failure returns the check for the findings that match, if there are any. It is a warning while records flow.
func (h *routeHealth) failure(name string, matches func(*finding) bool) (check HealthCheck, hasFailed bool) {
	matching := slices.DeleteFunc(slices.Clone(h.findings), func(f *finding) bool { return !matches(f) })
	if len(matching) == 0 {
		return check, false
	}

	check = HealthCheck{Name: name, State: HealthFailed}
	check.Text, _ = mostTelling(matching).describe(h.route.Name)
	if h.isFlowing {
		check.State = HealthWarning
		check.Text += " Records still flow."
	}

	return check, true
}

func (h *routeHealth) configuration() HealthCheck {
	const name = "Configuration"
	if check, hasFailed := h.failure(name, ofKinds(cause.Invalid)); hasFailed {
		return check
	}

	if h.about.Error != "" {
		return HealthCheck{name, HealthFailed, wordsByKind[cause.Invalid].cause}
	}

	return HealthCheck{name, HealthOK, fmt.Sprintf("Generation %d is valid.", h.route.Generation)}
}

func (h *routeHealth) owners() HealthCheck {
	const name = "Owners"
	if check, hasFailed := h.failure(name, ofKinds(kindWedged, kindSuspended, kindUnassigned)); hasFailed {
		return check
	}

	owned := fmt.Sprintf("Nodes own %d of %s.", h.route.Owned, wording.Count(h.route.Partitions, "partition"))
	if h.route.Asleep > 0 {
		owned += fmt.Sprintf(" Those that sleep need no owner: %d.", h.route.Asleep)
	}

	switch {
	case h.isPaused:
		return HealthCheck{name, HealthUnknown, "The route is paused."}
	case h.route.State == lease.StateScheduled:
		return HealthCheck{name, HealthOK, "The route needs no owners until its next run."}
	case h.route.Partitions == 0:
		return HealthCheck{name, HealthUnknown, "No partition of the input is known."}
	case h.route.Owned+h.route.Asleep == h.route.Partitions:
		return HealthCheck{name, HealthOK, owned}
	case len(h.findings) > 0:
		return HealthCheck{name, HealthWarning, owned + " A partition that fails is released between its tries."}
	}

	return HealthCheck{name, HealthWarning, owned + " The others are starting or moving."}
}

// part checks the input, the steps or the output. Only a partition that works shows that they do.
func (h *routeHealth) part(name string, side cause.Side, healthy string) HealthCheck {
	if check, hasFailed := h.failure(name, atSide(side)); hasFailed {
		return check
	}

	for _, warning := range h.route.Warnings() {
		if warning.side() == side {
			return HealthCheck{name, HealthWarning, warning.Cause}
		}
	}

	if h.working == 0 {
		return HealthCheck{name, HealthUnknown, "Not known, since no partition is working."}
	}

	return HealthCheck{name, HealthOK, healthy}
}

func (h *routeHealth) guarantee() HealthCheck {
	const name = "Guarantee"
	switch actual, planned := h.route.Guarantee, h.about.Guarantee; {
	case planned == "":
		return HealthCheck{name, HealthUnknown, "Not known without a valid configuration."}
	case actual != planned:
		return HealthCheck{name, HealthWarning, "A node reports " + actual + ", but the configuration gives " + planned + "."}
	case h.route.DropsFields():
		return HealthCheck{name, HealthWarning, "Records arrive " + actual + ", but without the dropped fields."}
	}

	return HealthCheck{name, HealthOK, "The route is " + h.route.Guarantee + "."}
}

func (h *routeHealth) freshness() HealthCheck {
	const name = "Status is fresh"
	if check, hasFailed := h.failure(name, ofKinds(kindStale)); hasFailed {
		return check
	}

	if h.isPaused || h.route.State == lease.StateScheduled || h.route.Partitions == 0 || h.route.State == lease.StateUnassigned && h.route.Owned == 0 {
		return HealthCheck{name, HealthUnknown, "No node reports on the route."}
	}

	return HealthCheck{name, HealthOK, "The nodes of the route report on time."}
}
