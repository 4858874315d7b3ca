package route

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/lib/lists"
)

// stepPurposes is the index of the page of steps. A step may serve several purposes. A test fails if a built-in step has none.
var stepPurposes = []struct{ purpose, steps string }{
	{"Skip records", "filter deduplication on_tombstone"},
	{"Hide or remove fields", "drop keep mask hash replace"},
	{"Add, rename or convert fields", "set rename cast parse_date format_date flatten"},
	{"Reshape a record, or run your own code", "transform script split"},
	{"Count, join or look up", "aggregate weak_join lookup"},
	{"Set the key, the id or metadata", "set_key remove_key id set_metadata remove_metadata cookie_jar"},
	{"Read or write a format", "parse avro protobuf schema_registry"},
	{"Compress, encrypt or bundle", "compression encryption pack unpack"},
	{"Handle the changes of a database", "debezium change_columns outbox set_tombstone on_tombstone"},
	{"Handle failures", "retry dlq timeout"},
	{"Change the speed", "buffer parallel limiter delay"},
	{"Observe or test a route", "metrics otel random_panic"},
}

// writeStepIndex lists the steps by purpose, and then those that a program has added.
func (p *page) writeStepIndex(names []string) {
	writeRow := func(purpose string, steps []string) {
		if len(steps) > 0 {
			p.row(purpose, strings.Join(lists.Map(steps, func(name string) string { return fmt.Sprintf("[`%s`](#%[1]s)", name) }), ", "))
		}
	}

	p.text("\n| Purpose | Steps |\n|---|---|")
	var listed []string
	for _, group := range stepPurposes {
		steps := slices.DeleteFunc(strings.Fields(group.steps), func(name string) bool { return !slices.Contains(names, name) })
		writeRow(group.purpose, steps)
		listed = append(listed, steps...)
	}

	writeRow("Other steps", missingNames(names, listed))
}
