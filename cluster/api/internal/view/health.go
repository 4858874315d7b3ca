package view

import (
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/api/internal/words"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
)

// routeHealth has what the checks of one route look at.
type routeHealth struct {
	route               *wire.Route
	about               About
	findings            []*finding
	isPaused, isFlowing bool
	// working counts the partitions that run or are done, without trouble.
	working int
}

// HealthChecks returns the checks of a route of RoutesView. They use only the statuses.
func (s *Snapshot) HealthChecks(route *wire.Route, about map[string]About) []wire.HealthCheck {
	rows := slices.DeleteFunc(s.Leases(about).Leases, func(l wire.Lease) bool { return l.Route != route.Name })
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

	checks := []wire.HealthCheck{
		h.configuration(),
		h.owners(),
		h.part("Input", cause.Input, "It is open, and reports no error."),
		h.part("Steps", cause.Step, "No step stops the route."),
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

func newCheck(name string, state wire.HealthState, text string) wire.HealthCheck {
	return wire.HealthCheck{Name: name, State: state, Text: text}
}

func ofKinds(kinds ...cause.Kind) func(*finding) bool {
	return func(f *finding) bool { return slices.Contains(kinds, f.Kind) }
}

// atSide leaves out the findings that have checks of their own.
func atSide(side cause.Side) func(*finding) bool {
	hasOwnCheck := ofKinds(cause.Invalid, words.KindStale, words.KindWedged, words.KindSuspended, words.KindUnassigned)
	return func(f *finding) bool { return f.Side == side && !hasOwnCheck(f) }
}

// failure returns the check for the findings that match, if there are any. It is a warning while records flow.
func (h *routeHealth) failure(name string, matches func(*finding) bool) (check wire.HealthCheck, hasFailed bool) {
	matching := slices.DeleteFunc(slices.Clone(h.findings), func(f *finding) bool { return !matches(f) })
	if len(matching) == 0 {
		return check, false
	}

	check = wire.HealthCheck{Name: name, State: wire.HealthFailed}
	check.Text, _ = mostTelling(matching).describe(h.route.Name)
	if h.isFlowing {
		check.State = wire.HealthWarning
		check.Text += " Records still flow."
	}

	return check, true
}

func (h *routeHealth) configuration() wire.HealthCheck {
	const name = "Configuration"
	if check, hasFailed := h.failure(name, ofKinds(cause.Invalid)); hasFailed {
		return check
	}

	if h.about.Error != "" {
		return newCheck(name, wire.HealthFailed, words.InvalidRoute)
	}

	return newCheck(name, wire.HealthOK, fmt.Sprintf("Generation %d is valid.", h.route.Generation))
}

func (h *routeHealth) owners() wire.HealthCheck {
	const name = "Owners"
	if check, hasFailed := h.failure(name, ofKinds(words.KindWedged, words.KindSuspended, words.KindUnassigned)); hasFailed {
		return check
	}

	owned := fmt.Sprintf("Nodes own %d of %s.", h.route.Owned, wording.Count(h.route.Partitions, "partition"))
	if h.route.Asleep > 0 {
		owned += fmt.Sprintf(" Those that sleep need no owner: %d.", h.route.Asleep)
	}

	switch {
	case h.isPaused:
		return newCheck(name, wire.HealthUnknown, "The route is paused.")
	case h.route.State == lease.StateScheduled:
		return newCheck(name, wire.HealthOK, "The route needs no owners until its next run.")
	case h.route.Partitions == 0:
		return newCheck(name, wire.HealthUnknown, "No partition of the input is known.")
	case h.route.Owned+h.route.Asleep == h.route.Partitions:
		return newCheck(name, wire.HealthOK, owned)
	case len(h.findings) > 0:
		return newCheck(name, wire.HealthWarning, owned+" A partition that fails is released between its tries.")
	}

	return newCheck(name, wire.HealthWarning, owned+" The others are starting or moving.")
}

// part checks the input, the steps or the output. Only a partition that works shows that they do.
func (h *routeHealth) part(name string, side cause.Side, healthy string) wire.HealthCheck {
	if check, hasFailed := h.failure(name, atSide(side)); hasFailed {
		return check
	}

	for _, warning := range h.route.Warnings() {
		if sideOf(warning) == side {
			return newCheck(name, wire.HealthWarning, warning.Cause)
		}
	}

	if h.working == 0 {
		return newCheck(name, wire.HealthUnknown, "Not known, since no partition is working.")
	}

	return newCheck(name, wire.HealthOK, healthy)
}

func (h *routeHealth) guarantee() wire.HealthCheck {
	const name = "Guarantee"
	switch actual, planned := h.route.Guarantee, h.about.Guarantee; {
	case planned == "":
		return newCheck(name, wire.HealthUnknown, "Not known without a valid configuration.")
	case actual != planned:
		return newCheck(name, wire.HealthWarning, "A node reports "+actual+", but the configuration gives "+planned+".")
	case h.route.DropsFields():
		return newCheck(name, wire.HealthWarning, "Records arrive "+actual+", but without the dropped fields.")
	}

	return newCheck(name, wire.HealthOK, "The route is "+h.route.Guarantee+".")
}

func (h *routeHealth) freshness() wire.HealthCheck {
	const name = "Status is fresh"
	if check, hasFailed := h.failure(name, ofKinds(words.KindStale)); hasFailed {
		return check
	}

	if h.isPaused || h.route.State == lease.StateScheduled || h.route.Partitions == 0 || h.route.State == lease.StateUnassigned && h.route.Owned == 0 {
		return newCheck(name, wire.HealthUnknown, "No node reports on the route.")
	}

	return newCheck(name, wire.HealthOK, "The nodes of the route report on time.")
}
