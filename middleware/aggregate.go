package middleware

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/step/steppath"
	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/middleware/internal/aggregate"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/middleware/state"
	"github.com/mqbridge/mqb/route"
)

func aggregateType(open StateOpener) connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "aggregate",
			NewConfig: func() any { return new(AggregateConfig) },
			Capabilities: func(config any) route.MiddlewareCapabilities {
				c := config.(*AggregateConfig)
				place := state.Memory
				if c.Store != "" {
					place, _ = state.Parse(c.Store)
				}

				capabilities := route.MiddlewareCapabilities{Shape: route.ShapeMap, Edits: true, Varies: true, Remembers: true,
					ReadsFields: true, Serial: true, Stateful: place == state.Memory, Local: place == state.Local}
				if c.OnError == aggregate.OnErrorDrop {
					capabilities.Shape, capabilities.Drops = route.ShapeDrop, true
				}

				return capabilities
			},
			Input: true, Output: true,
		},
		NeedsPayload: func(config any) bool {
			c := config.(*AggregateConfig)
			return c.OnError == "fail" && !slices.ContainsFunc(c.entries, func(e *AggregateEntry) bool { return e.compiled.Path == nil })
		},
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			c := config.(*AggregateConfig)
			return aggregate.NewStage(c.compileFor(site), open.aggregateStores(c, site), site), nil
		},
		OwnState: func(config any, site connectors.Site) []connectors.StateServer {
			return state.Servers(config.(*AggregateConfig).Store, storeOptions(aggregatePrefix, site))
		},
	}
}

// aggregateStores returns the stores of an aggregate, which open when its first run begins.
func (open StateOpener) aggregateStores(c *AggregateConfig, site connectors.Site) aggregate.Stores {
	url := c.Store
	if url == "" {
		most := cmp.Or(c.MaxKeys, math.MaxInt32)
		url = "memory://?max_keys=" + strconv.Itoa(most)
	}

	stores := aggregate.Stores{States: open.newStore(url, aggregatePrefix, site), DefaultTable: storeOptions(aggregatePrefix, site).Table}
	if place, _ := state.Parse(url); place == state.Memory {
		name, _, _ := strings.Cut(url, "?")
		stores.Results = open.newStore(name+"/results/"+site.Spec.Name+"?max_keys=65536", "", site)
	} else {
		stores.Results, stores.IsAtomic = stores.States, state.IsAtomic(url)
	}

	return stores
}

// AggregateConfig configures aggregate. Its top-level keys form one entry, which works like the entries in the list.
type AggregateConfig struct {
	AggregateEntry
	Entries     []AggregateEntry `yaml:"entries" doc:"A list of {key, fields, expression, into, output, emit}, for several aggregates."`
	Store       string           `yaml:"store" names:"url" doc:"Where the states are kept: postgres://…/database[/table], mysql://…, mongodb://…, sqlite:///file.db or sled:///directory."`
	Consistency string           `yaml:"consistency" default:"shared" enum:"shared|single_writer" doc:"single_writer allows states in memory, without a store. With a store, any number of nodes can change it."`
	MaxKeys     int              `yaml:"max_keys" default:"1000000" min:"0" doc:"Maximum number of states in memory. The oldest are forgotten first. 0 means no limit."`
	Time        string           `yaml:"time" doc:"The field with the time of a message, in seconds, in milliseconds or [as text](../routes.md#times). The default is the clock of the node."`
	OnError     string           `yaml:"on_error" default:"drop" enum:"drop|fail|skip" doc:"If a message can't be counted. drop: skip the message, or send it to the dlq. fail: the route's on_error applies. skip: keep the message without the result."`
	ExactSums   bool             `yaml:"exact_sums" default:"false" doc:"Show all digits of sum, min, max and last, even if the values look like floats."`
	ReadOnly    bool             `yaml:"read_only" default:"false" doc:"Use the states of the store without changing them."`

	entries []*AggregateEntry
	time    *route.Template
}

// compileFor returns what the stage needs of the validated configuration.
func (c *AggregateConfig) compileFor(site connectors.Site) *aggregate.Config {
	spec := site.Spec

	return &aggregate.Config{
		Entries: lists.Map(c.entries, func(e *AggregateEntry) *aggregate.Entry { return e.compileFor(spec) }),
		Store:   c.Store, Time: c.Time, OnError: c.OnError, ExactSums: c.ExactSums, ReadOnly: c.ReadOnly,

		TimeTemplate: c.time, Bodiless: jsonfield.Bodiless(site.HasCallers() && !c.readsFields()), StateNames: c.States(),
		Scope: spec.StateScope(c), WatchesWriters: keepsLastWrite(spec, c),
	}
}

// readsFields reports whether it needs a field of the payload. To its expressions, the state is a field too.
func (c *AggregateConfig) readsFields() bool {
	return c.time != nil || slices.ContainsFunc(c.entries, func(e *AggregateEntry) bool {
		named := steppath.ReadBy(AggregateEntry{Key: e.Key, Expression: e.Expression, Output: e.Output}).Fields

		return slices.ContainsFunc(named, func(name string) bool { return name != "state" }) ||
			slices.ContainsFunc(e.compiled.Fields, func(f aggregate.Field) bool { return f.ReadsPayload() })
	})
}

// AggregateEntry is one aggregate.
type AggregateEntry struct {
	Key        string            `yaml:"key" template:"true" doc:"A template that selects the state, for example ${payload:sensor_id}."`
	Fields     map[string]string `yaml:"fields" template:"literal" doc:"What to compute, see above."`
	Expression string            `yaml:"expression" template:"literal" doc:"An expression that returns the new state, instead of fields. state is the old one, or null."`
	Into       string            `yaml:"into" doc:"The field for the result."`
	Output     string            `yaml:"output" template:"literal" doc:"An expression for the result. The default is the state itself."`
	Emit       string            `yaml:"emit" default:"updated" enum:"updated|previous" doc:"updated: the result includes this message. previous: it doesn't."`

	compiled aggregate.Entry
}

// Summary implements route.Summarizer.
func (*AggregateConfig) Summary() string {
	return "Keeps a state for each key, such as a sum or a moving average, and writes it into each message:\n\n" +
		"```yaml\nsteps:\n  - aggregate:\n      store: postgres://db/telemetry\n      key: \"${payload:sensor_id}\"\n      into: sensor\n      fields: {readings: count, highest: max(value), average: \"ema(value, 5m)\"}\n```\n\n" +
		"| | |\n|---|---|\n" +
		"| `count` | Number of messages |\n" +
		"| `sum(f)`, `min(f)`, `max(f)`, `last(f)`, `mean(f)` | Of the field `f` |\n" +
		"| `variance(f)`, `stddev(f)` | Of a sample; `null` for the first message |\n" +
		"| `ema(f, 0.01)`, `ema(f, 5m)` | Moving average. A new value has a weight of 0.01, or a value's weight halves every 5 minutes |\n" +
		"| `ema_variance`, `ema_stddev` | The same for the variance and the standard deviation |\n" +
		"| `decayed_count(5m)`, `decayed_sum(f, 5m)` | A message's weight halves every 5 minutes |\n\n" +
		"`sum`, `min`, `max` and `last` are exact to 38 significant digits. A longer value or sum is rounded half to even, with a warning in the log. " +
		"The other functions use binary floats, which have about 15 digits.\n\n" +
		"Values such as `0.30000000000000004` look like floats: they have more than 8 places, and a float prints like each of them. " +
		"If their result has more than 15 digits, it is stored exactly, but shown as a float, unless you set `exact_sums`.\n\n" +
		"If an output keeps one row for each key, and a key comes from several partitions, set the output's `version` to a `count`. " +
		"Otherwise an older result may be written last. See [the recipe](../../recipes/totals.md).\n\n" +
		"For anything else, use an `expression`, for example `{sum: (state.sum ?? 0) + value}`.\n\n" +
		"A message that is read again after a crash isn't counted twice, and gets the same result again, unless it comes from a queue. " +
		"For that, the store also has the results that aren't durable in the output yet, under keys that start with `mqb.results`. " +
		"Aggregates of different outputs have separate states. Two that a message passes one after the other need different stores or different fields in `into`.\n\n" +
		"A message that is older than the newest one has the metadata `mqb.aggregate.late`, and counts with the weight that it would have by then. " +
		"The states never expire. If you change `fields`, new ones start from the next message."
}

// Validate checks the configuration.
func (c *AggregateConfig) Validate(route.Side) (errs []error) {
	if c.Key != "" || c.Into != "" || c.Expression != "" || c.Fields != nil {
		c.entries = append(c.entries, &c.AggregateEntry)
	}

	for i := range c.Entries {
		c.entries = append(c.entries, &c.Entries[i])
	}

	fail := func(field, msg, hint string) {
		errs = append(errs, &route.ConfigError{Field: field, Msg: msg, Hint: hint})
	}
	switch {
	case len(c.entries) == 0:
		fail("key", "is required", "key: \"${payload:sensor_id}\"")
	case c.Store == "" && c.ReadOnly:
		fail("store", "is required with read_only", state.Schemes)
	case c.Store == "" && c.Consistency != "single_writer":
		fail("store", "is required", "or set consistency: single_writer, to keep the states in memory until the process ends")
	case c.Store != "":
		if _, err := state.Parse(c.Store); err != nil {
			fail("store", err.Error(), "")
		}
	}

	for _, entry := range c.entries {
		if err := entry.compile(); err != nil {
			errs = append(errs, err)
		}
	}

	if c.Time != "" {
		var err error
		if c.time, err = route.CompilePath(c.Time); err != nil {
			fail("time", err.Error(), "")
		}
	}

	return errs
}

// States implements route.StateKeeper.
func (c *AggregateConfig) States() []string {
	if c.ReadOnly {
		return nil
	}

	return lists.Map(c.entries, func(e *AggregateEntry) string { return "states of " + e.compiled.Path.String() + " in " + c.Store })
}

func (e *AggregateEntry) compile() (err error) {
	fail := func(field, msg, hint string) error { return &route.ConfigError{Field: field, Msg: msg, Hint: hint} }
	switch {
	case e.Key == "":
		return fail("key", "is required", "key: \"${payload:sensor_id}\"")
	case e.Into == "" || e.Into == "$":
		return fail("into", "is required", "the field for the result")
	case (e.Expression == "") == (len(e.Fields) == 0):
		return fail("fields", "needs either fields or an expression", "fields: {n: count}")
	case e.Output != "" && e.Expression == "":
		return fail("output", "needs an expression", "")
	}

	if e.compiled.KeyTemplate, err = route.CompileTemplate(e.Key); err != nil {
		return fail("key", err.Error(), "")
	}

	if e.compiled.Path, err = jsonfield.ParsePath(e.Into); err != nil {
		return fail("into", err.Error(), "")
	}

	for _, name := range slices.Sorted(maps.Keys(e.Fields)) {
		field, err := aggregate.ParseField(name, e.Fields[name])
		if err != nil {
			return fail("fields."+name, err.Error(), "count, sum(f), min(f), max(f), last(f), mean(f), ema(f, 5m) and others")
		}

		e.compiled.Fields = append(e.compiled.Fields, field)
	}

	if e.Expression != "" {
		if e.compiled.Expression, err = route.CompileExpression(e.Expression); err != nil {
			return fail("expression", err.Error(), "")
		}
	}

	if e.Output != "" {
		if e.compiled.Output, err = route.CompileExpression(e.Output); err != nil {
			return fail("output", err.Error(), "")
		}
	}

	return nil
}

// compileFor returns a copy of the compiled entry. A route that writes csv gets its own expressions (see transform_rows.go).
func (e *AggregateEntry) compileFor(spec *route.Spec) *aggregate.Entry {
	entry := e.compiled
	entry.Key, entry.Into, entry.Emit, entry.InRows = e.Key, e.Into, e.Emit, spec.WritesCSV()

	if entry.InRows && entry.Expression != nil {
		entry.Expression, _ = route.CompileRowExpression(e.Expression)
	}

	if entry.InRows && entry.Output != nil {
		entry.Output, _ = route.CompileRowExpression(e.Output)
	}

	return &entry
}

// Remarks implements route.Remarker.
func (c *AggregateConfig) Remarks(route.Side) []string {
	return fieldpath.Remarks(fieldpath.Dots, lists.Map(c.entries, func(e *AggregateEntry) string { return e.Into })...)
}

// keepsLastWrite reports whether the results of an aggregate reach an output in which the last write of a key wins.
func keepsLastWrite(spec *route.Spec, c *AggregateConfig) bool {
	isOwn := func(m route.Middleware) bool { return m.Config == c }

	return slices.ContainsFunc(spec.Outputs(), func(leg route.OutputLeg) bool {
		output, ok := leg.Endpoint.Config.(route.KeyedOutput)
		if !ok || !slices.ContainsFunc(slices.Concat(spec.Input.Middlewares, leg.Middlewares()), isOwn) {
			return false
		}

		key := output.RecordKey()
		return key != nil && key.Replaces && key.Version == ""
	})
}
