package route

import (
	"fmt"
	"slices"
	"strings"
)

// Writers knows where some routes write. Two outputs are rivals if they write to the same place without taking
// turns. They get no removals, because one would delete the rows that only the other's condition passes.
type Writers struct{ byPlace map[string][]placeWriter }

type placeWriter struct{ route, leg string }

// NewWriters lists the outputs of the routes that are enabled.
func NewWriters(specs []*Spec) *Writers {
	w := &Writers{byPlace: map[string][]placeWriter{}}
	for _, spec := range specs {
		if !spec.Enabled {
			continue
		}

		for _, leg := range spec.Outputs() {
			own, _ := placesOf(spec.Name, leg.Endpoint)
			for _, place := range own {
				w.byPlace[place] = append(w.byPlace[place], placeWriter{spec.Name, leg.Name})
			}
		}
	}

	return w
}

// placesOf returns the names under which an output is listed, and those of its rivals. A table without a
// schema may be in any.
func placesOf(route string, output *Endpoint) (own, rivals []string) {
	rows := output.sink.Rows
	if rows == "" {
		place := output.TargetFingerprint()
		if target := changeTargetOf(output.Config); target != nil && target.HasRouteName {
			place += route
		}

		return []string{place}, []string{place}
	}

	table := rows[:strings.LastIndexByte(rows, '/')+1]
	if own = []string{rows, table + "*"}; rows == table {
		return own, own
	}

	return own, []string{rows, table}
}

// Rivalry says why the outputs after a step get no removals, or returns "".
func (w *Writers) Rivalry(path *ChangePath) string {
	for _, leg := range path.legs {
		if rival := w.rivalOf(leg); rival != "" {
			return fmt.Sprintf("%s may differ from a fresh copy: %s writes to the same place, so rows that are deleted or stop matching a condition may stay "+
				"(write there with one route and one output)", leg.label(), rival)
		}
	}

	return ""
}

func (w *Writers) rivalOf(leg changeLeg) string {
	if changeTargetOf(leg.Endpoint.Config) == nil {
		return "" // a topic gets removals only on request
	}

	_, places := placesOf(leg.route, leg.Endpoint)
	for _, place := range places {
		for _, other := range w.byPlace[place] {
			switch {
			case other.route != leg.route:
				return "route " + other.route
			case other.leg != leg.Name && leg.Endpoint.sink.Rows == "":
				return "output " + other.leg
			}
		}
	}

	return ""
}

// warnOfRivals warns of the rivals within one file.
func (d *decoder) warnOfRivals() {
	if len(d.routes) < 2 {
		return
	}

	writers := NewWriters(d.routes)
	for _, spec := range d.routes {
		legs := slices.DeleteFunc(spec.changeLegs(), func(leg changeLeg) bool { return !leg.getsChanges(spec.inputCapabilities) || leg.firstSelector() < 0 })
		if problem := writers.Rivalry(&ChangePath{legs: legs}); problem != "" && spec.Enabled && !spec.IsDrainer() {
			d.warnings = append(d.warnings, fmt.Sprintf("%s: route %s: %s", d.file, spec.Name, problem))
		}
	}
}
