package simulation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// routePlan is one version of a generated route.
type routePlan struct {
	isQueue    bool
	partitions int
	isPacked   bool
	isList     bool // a packed record is a JSON list
	batchSize  int
	workers    int

	// The middlewares of the input, in the order in which they run. "" leaves one out.
	filter        string // byNumber or byChance
	dedupKey      string // ownKey or sharedKey
	transform     string // byNumber or byClock
	hasLookup     bool
	aggregate     string // the URL of its store
	filtersCounts bool

	dlq      string // a key of dlqEndpoints
	drops    bool   // on_error: drop
	isFanout bool
	groups   []groupPlan
}

// What a condition or an expression depends on.
const (
	byNumber = "number"
	byChance = "chance"
	byClock  = "clock"
	byCount  = "count"
	byAnswer = "answer"
)

// Fields of a record. The values of sharedKey occur in all partitions.
const ownKey, sharedKey = "own", "shared"

// groupPlan is an output, or a switch between several. Each message must reach one output of each group.
type groupPlan struct {
	id string
	// outputs has the cases of a switch, and its default last.
	outputs     []outputPlan
	switchBy    string
	sharesTable bool // the outputs change the same rows
	hasRequest  bool
	hasLookup   bool
	aggregate   string // the URL of its store
}

type outputPlan struct {
	id        string // where it writes
	kind      string
	database  string
	name      string
	tuning    int
	condition string
	dlq       string
	writeRule string
}

var dlqEndpoints = map[string]string{
	"same":   "{table: {database: main, id: letters}}",
	"unique": "{table: {database: apart, id: letters, unique: true}}",
	"plain":  "{plain: {id: letters}}",
}

var switchConditions = map[string]string{
	byNumber: "n % 2 == 0", byChance: "rand(100) < 50", byCount: "seen.count % 2 == 0", byAnswer: "user.coin == 1",
}

const memoryState = "memory://state"

// drawer makes the random choices of a history.
type drawer struct {
	*rand.Rand
	lastID int
}

func (d *drawer) oneIn(n int) bool { return d.IntN(n) == 0 }

func (d *drawer) oneOf(choices ...string) string { return choices[d.IntN(len(choices))] }

func (d *drawer) newID(prefix string) string {
	d.lastID++
	return fmt.Sprint(prefix, d.lastID)
}

// drawRoute returns a route that may be invalid, for example with parts after a lookup.
func (d *drawer) drawRoute() routePlan {
	plan := routePlan{
		isQueue: d.oneIn(5), partitions: 1 + d.IntN(2), isPacked: d.oneIn(8), batchSize: 2 + d.IntN(8), workers: 1 + d.IntN(2),
		filter:    d.oneOf("", "", "", "", byNumber, byChance),
		dedupKey:  d.oneOf("", "", "", "", "", "", ownKey, sharedKey),
		transform: d.oneOf("", "", byNumber, byClock),
		hasLookup: d.oneIn(6),
		aggregate: d.oneOf("", "", "", "", "", "postgres://state/db", "mongodb://state/db", memoryState),
		dlq:       d.oneOf("", "", "", "same", "same", "unique", "plain"),
		isFanout:  d.oneIn(2),
	}
	plan.isList = plan.isPacked && plan.batchSize%2 == 0
	plan.drops = plan.dlq == "" && d.oneIn(4)
	plan.filtersCounts = plan.aggregate != "" && plan.partitions == 1 && d.oneIn(3)

	plan.groups = []groupPlan{d.drawGroup(&plan)}
	for plan.isFanout && len(plan.groups) < 3 && (len(plan.groups) < 2 || d.oneIn(3)) {
		plan.groups = append(plan.groups, d.drawGroup(&plan))
	}

	return plan
}

func (d *drawer) drawGroup(plan *routePlan) groupPlan {
	group := groupPlan{id: d.newID("group"), hasLookup: d.oneIn(10)}
	if d.oneIn(8) {
		group.aggregate = "postgres://state/groups"
	}

	if plan.aggregate == "" && !d.oneIn(3) || plan.aggregate != "" && d.oneIn(2) {
		group.hasRequest = d.oneIn(12)
		group.outputs = []outputPlan{d.drawOutput(plan, &group)}
		return group
	}

	choices := []string{byNumber, byNumber, byChance}
	if plan.aggregate != "" {
		choices = append(choices, byCount, byCount, byCount, byCount)
	}

	if plan.hasLookup || group.hasLookup {
		choices = append(choices, byAnswer, byAnswer)
	}

	group.switchBy, group.sharesTable = d.oneOf(choices...), d.oneIn(6)
	group.outputs = []outputPlan{d.drawOutput(plan, &group), d.drawOutput(plan, &group)}
	group.outputs[0].condition = switchConditions[group.switchBy]
	return group
}

func (d *drawer) drawOutput(plan *routePlan, group *groupPlan) outputPlan {
	output := outputPlan{
		id: d.newID("out"), kind: d.oneOf("table", "table", "table", "table", "parts", "parts", "log", "keyed", "plain"), database: d.oneOf("main", "main", "second"),
		writeRule: d.oneOf("", "", "", "retry: {max_attempts: 2}", "buffer: {max_messages: 6, max_delay_ms: 300}"),
	}
	// Most of these would only be refused.
	forbidsParts := plan.isQueue || plan.isPacked && !plan.isList || plan.hasLookup || plan.aggregate != "" || plan.dedupKey != ""
	if output.kind == "parts" && forbidsParts && !d.oneIn(10) {
		output.kind = "table"
	}

	if group.sharesTable {
		output.kind, output.database = "table", "main"
	}

	if d.oneIn(3) {
		output.name = d.newID("name")
	}

	if group.switchBy != "" && d.oneIn(8) {
		output.dlq = d.oneOf("same", "unique", "plain")
	}

	return output
}

func (p routePlan) clone() routePlan {
	p.groups = slices.Clone(p.groups)
	for i := range p.groups {
		p.groups[i].outputs = slices.Clone(p.groups[i].outputs)
	}

	return p
}

// takesBadRecords reports whether the route continues after a record that it can't process.
func (p *routePlan) takesBadRecords() bool { return p.dlq != "" || p.drops }

func (p *routePlan) yaml() string {
	input := "stream"
	if p.isQueue {
		input = "queue"
	}

	var text strings.Builder
	fmt.Fprintf(&text, "r:\n  input: {%s: {}, middlewares: %s}\n", input, listMiddlewares(p.inputMiddlewares()))
	fmt.Fprintf(&text, "  batch_size: %d\n  concurrency: %d\n  checkpoint_interval: 400ms\n  roll: {records: %d, age: 300ms}\n", p.batchSize, p.workers, p.batchSize+1)
	if p.drops {
		text.WriteString("  on_error: drop\n")
	}

	if !p.isFanout {
		fmt.Fprintf(&text, "  output: %s\n", p.groups[0].yaml(dlqMiddleware(p.dlq), false))
		return text.String()
	}

	fmt.Fprintf(&text, "  output:\n    middlewares: %s\n    fanout:\n", listMiddlewares(dlqMiddleware(p.dlq)))
	for _, group := range p.groups {
		fmt.Fprintf(&text, "      - %s\n", group.yaml(nil, true))
	}

	return text.String()
}

func (p *routePlan) inputMiddlewares() (list []string) {
	add := func(isUsed bool, format string, args ...any) {
		if isUsed {
			list = append(list, fmt.Sprintf(format, args...))
		}
	}

	value, stamp := "value", "0"
	if p.takesBadRecords() {
		value = "number(value)"
	}

	if p.transform == byClock {
		stamp = `d().format("%H:%M:%S%.3f")`
	}

	add(p.isPacked && !p.isList, "unpack: {}")
	add(p.isList, "split: {}")
	add(p.filter == byNumber, "filter: 'n %% 7 != 3'")
	add(p.dedupKey != "", "deduplication: {store: 'postgres://state/keys', key: '${payload:%s}', ttl_seconds: 86400}", p.dedupKey)
	add(p.filter == byChance, "filter: 'n %% 3 != 0 or rand(100) < 50'")
	add(p.transform != "", "transform: {expression: '{p: p, n: n, i: i, key: key, value: %s, at: %s}'}", value, stamp)
	add(p.hasLookup, "%s", lookupMiddleware(wholeRoute))
	add(p.aggregate != "", "%s", aggregateMiddleware(p.aggregate, "seen"))
	add(p.filtersCounts, "filter: 'seen.count %% 4 != 0'")
	return list
}

// yaml returns the group as an endpoint. before are middlewares that run before its own.
func (g *groupPlan) yaml(before []string, isNested bool) string {
	middlewares := slices.Clone(before)
	if g.hasLookup {
		middlewares = append(middlewares, lookupMiddleware(g.id))
	}

	if g.aggregate != "" {
		middlewares = append(middlewares, aggregateMiddleware(g.aggregate, "again"))
	}

	last := g.outputs[len(g.outputs)-1]
	switch {
	case g.hasRequest:
		return fmt.Sprintf("{request: {to: {service: {id: %s, echoes: true}}, forward_to: %s}, middlewares: %s}", g.id, last.yaml(g, nil, true), listMiddlewares(middlewares))
	case g.switchBy == "":
		return last.yaml(g, middlewares, isNested)
	}

	var cases []string
	for _, output := range g.outputs[:len(g.outputs)-1] {
		cases = append(cases, fmt.Sprintf("{if: '%s', to: %s}", output.condition, output.yaml(g, nil, true)))
	}

	return fmt.Sprintf("{switch: {when: [%s], default: %s}, middlewares: %s}", strings.Join(cases, ", "), last.yaml(g, nil, true), listMiddlewares(middlewares))
}

func (o *outputPlan) yaml(group *groupPlan, before []string, isNested bool) string {
	keys := fmt.Sprintf("id: %s, connections: %d", o.id, o.tuning)
	if o.kind == "table" {
		keys += ", database: " + o.database
	}

	if group.sharesTable {
		keys += ", shares: " + group.id
	}

	middlewares := slices.Concat(before, dlqMiddleware(o.dlq))
	if o.writeRule != "" && o.kind != "parts" {
		middlewares = append(middlewares, o.writeRule)
	}

	name := ""
	if isNested && o.name != "" {
		name = "name: " + o.name + ", "
	}

	return fmt.Sprintf("{%s%s: {%s}, middlewares: %s}", name, o.kind, keys, listMiddlewares(middlewares))
}

func dlqMiddleware(kind string) []string {
	if kind == "" {
		return nil
	}

	return []string{"dlq: {endpoint: " + dlqEndpoints[kind] + "}"}
}

func lookupMiddleware(id string) string {
	return "lookup: {from: {service: {id: " + id + "}}, into: user}"
}

func aggregateMiddleware(store, into string) string {
	return fmt.Sprintf("aggregate: {store: '%s', key: '${payload:key}', into: %s, fields: {count: count}}", store, into)
}

// listMiddlewares takes middlewares in the order in which they run.
func listMiddlewares(list []string) string {
	var items []string
	for _, middleware := range slices.Backward(list) {
		items = append(items, "{"+middleware+"}")
	}

	return "[" + strings.Join(items, ", ") + "]"
}
