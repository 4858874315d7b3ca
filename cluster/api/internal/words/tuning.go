package words

import (
	"reflect"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/bottleneck"
	"github.com/mqbridge/mqb/route"
)

// Tuning has the settings of a route that decide which change makes it faster.
type Tuning struct {
	batchSize, workers int
	// addsWorkers is true if the steps only compute, and get as many workers as they can use.
	addsWorkers bool
	// serialStep is the type of a step that takes one batch at a time, or "".
	serialStep string
	// consumers is the value of partitions, or 0 if that key can't be raised without harm.
	consumers int
	// writesBatches is true if the output gets each batch in one call. Transactions and parts have their own sizes.
	writesBatches bool
	// requests limits the calls of the output, and connections limits the connections of each stage, by its name.
	requests    limitKey
	connections map[string]limitKey
}

// limitKey is a key of an endpoint that has the tag limits. Its name is "" if the endpoint has none.
type limitKey struct {
	name        string
	value, most int
}

// maxWorkers is the highest concurrency that has an effect, and maxConsumers the highest value of partitions.
const maxWorkers, maxConsumers = 256, 1000

// NewTuning reads the settings of a route.
func NewTuning(spec *route.Spec, registry *connectors.Registry) *Tuning {
	sink := route.OutputCapabilities(spec, registry)
	t := &Tuning{
		batchSize: spec.BatchSize, workers: registry.Workers(spec), addsWorkers: !spec.SetsConcurrency(),
		writesBatches: sink.Repeat == route.RepeatDuplicates || sink.Repeat == route.RepeatByKey,
		requests:      findLimitKey(spec.Output.Config, "requests"),
		connections:   map[string]limitKey{},
	}

	t.noteConnections(bottleneck.Input, spec.Input.Config)
	for _, leg := range spec.Outputs() {
		t.noteConnections(bottleneck.Output, leg.Endpoint.Config)
	}

	for _, step := range slices.Concat(spec.Input.Middlewares, spec.Output.Middlewares) {
		declared := step.Capabilities()
		t.addsWorkers = t.addsWorkers && declared.Workers == 0
		if _, isDLQ := step.Config.(route.DeadLetterer); isDLQ || declared.WriteRule {
			continue
		}

		if declared.Serial || declared.Remembers || declared.Stateful {
			t.serialStep = step.Type
		}

		t.addsWorkers = t.addsWorkers && declared.Pure
		t.noteConnections(bottleneck.Steps, step.Config)
	}

	// Other inputs would read records again, lose their sessions, or ignore the key.
	source := spec.InputCapabilities()
	isQueue := source.Resume == route.ResumeByRedelivery && source.Locality == route.Shared && source.IgnoresPartitions == "" && !source.Sessions
	if isQueue && !sink.OneWriter && !sink.Updates && sink.Repeat != route.RepeatByTruncation && spec.Partitions < maxConsumers {
		t.consumers = spec.Partitions
	}

	return t
}

func (t *Tuning) noteConnections(stage bottleneck.Kind, config any) {
	if key := findLimitKey(config, "connections"); key.name != "" {
		t.connections[stage.String()] = key
	}
}

// findLimitKey returns the key of a config that limits "requests" or "connections", unless that has its highest
// value. It also looks into the endpoint of a step.
func findLimitKey(config any, limited string) limitKey {
	value := reflect.Indirect(reflect.ValueOf(config))
	if value.Kind() != reflect.Struct {
		return limitKey{}
	}

	for _, field := range reflect.VisibleFields(value.Type()) {
		setting, err := value.FieldByIndexErr(field.Index)
		if err != nil || !setting.CanInterface() {
			continue
		}

		if endpoint, ok := reflect.TypeAssert[*route.Endpoint](setting); ok && endpoint != nil {
			return findLimitKey(endpoint.Config, limited)
		}

		most, _ := strconv.Atoi(field.Tag.Get("max")) // 0 without the tag
		if field.Tag.Get("limits") == limited && setting.CanInt() && (most == 0 || int(setting.Int()) < most) {
			return limitKey{field.Tag.Get("yaml"), int(setting.Int()), most}
		}
	}

	return limitKey{}
}
