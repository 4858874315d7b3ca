//go:build servers

package rows_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// lawRoute is a drawn route with its replicas.
type lawRoute struct {
	view
	route string
	// capture reads the source. If it writes a file in place of a topic, apply reads that.
	capture, apply settings
	// operation is the metadata with the operation.
	operation string
	replicas  []*replica
	// isExplained means that explain names a condition for the right rows.
	isExplained bool
	explanation string
	traits      []string
}

func drawRoute(t *testing.T, h *history, name string, stores []store) *lawRoute {
	r := &lawRoute{route: name, view: view{history: h, fields: slices.Clone(h.fields), isCareful: h.omitsValues() && !h.oneIn(3)}}
	r.traits = []string{"from " + h.source.name}
	newRoute := func(input, output settings) settings {
		return settings{"input": input, "output": output, "batch_size": pick(h.Rand, 5, 1024, 1024), "exit_on_empty": true}
	}

	var input settings
	input, r.operation = h.input(t, name)
	steps := []settings{}
	if h.source == mongoSystem {
		steps = append(steps, settings{"rename": settings{"_id": "id"}})
	}

	last := &r.capture

	// TestChangesOfMongoDBPassATopic has the source that this leaves out.
	if h.source != mongoSystem && h.oneIn(4) {
		path := filepath.Join(t.TempDir(), "topic.jsonl")
		output := settings{"file": settings{"path": path, "fsync": "off"}}
		input["steps"], output["steps"], steps = r.drawRelay()
		r.capture, last = newRoute(input, output), &r.apply
		input = settings{"file": settings{"path": path}}
		must(t, os.WriteFile(path, nil, 0o600))
	}

	input["steps"] = append(steps, r.anySteps(3)...)
	*last = newRoute(input, r.drawOutput(t, stores))

	return r
}

// drawRelay returns the steps before a topic, those that encode its messages, and those that decode them.
// Only Debezium's format can follow a filter: TestWhatTheJudgeOfFreshCopiesExcuses pins one before metadata.
func (r *lawRoute) drawRelay() (before, encode, decode []settings) {
	if r.oneIn(3) || !r.takesWholeRows() {
		r.isRelayed, r.traits = true, append(r.traits, "through metadata")
		return r.drawSteps(1, r.mask, r.hash, r.rename, r.drop), []settings{}, []settings{}
	}

	r.operation, r.traits = "debezium.operation", append(r.traits, "through Debezium")

	return r.drawSteps(2, r.filter, r.mask, r.hash, r.rename, r.drop), []settings{{"debezium": settings{"on_filtered": "delete"}}}, []settings{{"debezium": settings{}}}
}

func (r *lawRoute) drawOutput(t *testing.T, stores []store) settings {
	if !r.oneIn(4) || !r.takesWholeRows() {
		return r.drawLeg(t, stores)
	}

	r.traits = append(r.traits, "with a switch")
	expression, sql := r.condition()
	cases := settings{"when": []settings{{"if": expression, "to": r.drawLeg(t, stores, sql)}}}
	if !r.oneIn(3) {
		cases["default"] = r.drawLeg(t, stores, sql+" IS NOT TRUE")
	}

	return settings{"switch": cases}
}

// drawLeg returns an output with steps of its own, for the rows that match the conditions.
func (r *lawRoute) drawLeg(t *testing.T, stores []store, conditions ...string) settings {
	shared := r.view
	defer func() { r.view = shared }()

	r.fields, r.conditions = slices.Clone(r.fields), slices.Concat(r.conditions, conditions)
	steps, to := r.anySteps(1), pick(r.Rand, stores...)
	for to.needsWholeRows && !r.takesWholeRows() {
		to = pick(r.Rand, stores...)
	}

	if to.isIndex && len(keyOf(r.fields)) > 1 {
		steps = append(steps, r.joinKey())
	}

	r.traits = append(r.traits, "into "+to.name)
	endpoint := r.addReplicas(t, to)
	endpoint["steps"] = steps

	return endpoint
}

// addReplicas adds one replica, or an index for each tenant. Such indexes can't follow a truncate, as
// TestOnTruncateIsRefusedIfItCannotWork pins.
func (r *lawRoute) addReplicas(t *testing.T, to store) (endpoint settings) {
	add := func(name string, conditions ...string) settings {
		added := &replica{name: name, query: r.query(conditions...), fields: r.fields}
		r.replicas = append(r.replicas, added)

		return to.open(t, r, added)
	}

	name, tenant := fmt.Sprint(r.route, "_", len(r.replicas)), r.choose(func(f field) bool { return f.sql == "tenant" })
	if !to.isIndex || tenant == nil || r.hasTruncates || !r.oneIn(3) {
		return add(name)
	}

	r.traits = append(r.traits, "with a template in index")
	for n := range tenants {
		endpoint = add(fmt.Sprint(name, "_", n), fmt.Sprint("tenant = ", n))
	}

	for _, output := range endpoint {
		output.(settings)["index"], output.(settings)["on_truncate"] = name+"_${payload:"+tenant.name+"}", "ignore"
	}

	return endpoint
}
