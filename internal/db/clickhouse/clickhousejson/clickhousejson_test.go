package clickhousejson

import (
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/message"
)

func TestNestedCountsNeverReachTimesWithOtherUnits(t *testing.T) {
	nest := func(nested message.Nested) *message.Column {
		return &message.Column{Type: message.TypeJSON, Nested: &nested}
	}
	millis := message.Column{Name: "at", Type: message.TypeInt, Unit: message.Unit{Type: message.TypeInstant, Tick: time.Millisecond}}
	record := nest(message.Nested{Fields: []message.Column{{Name: "n", Type: message.TypeInt}, millis}})
	list := nest(message.Nested{Kind: message.NestedList, Element: record})
	byName := nest(message.Nested{Kind: message.NestedMap, Element: &millis})

	for _, c := range []struct {
		from       *message.Column
		value, typ string
		isRefused  bool
	}{
		{record, `{"at":1}`, "Tuple(n DateTime, at Int64)", false},
		{record, `{"at":1}`, "Tuple(at DateTime64(3, 'UTC'))", false},
		{record, `{"at":1}`, "Tuple(at Time64(3))", true},
		{record, `{"at":1}`, "Tuple(\n    n Enum8('\\'(' = 1),\n    `at` Nullable(DateTime64(6, 'UTC')))", true},
		{list, `[{"at":1}]`, "Array(Tuple(at DateTime))", true},
		{byName, `{"a":1}`, "Map(String, Date)", true},
		{byName, `{"2024-01-31":1}`, "Map(Date, Int64)", false},
	} {
		var encoder Encoder
		to := clickhouse.DescribeColumn("v", c.typ)
		value, _ := encoder.Read([]byte(c.value), c.from)

		if _, err := encoder.AppendValue(nil, value, &to, 0); (err != nil) != c.isRefused {
			t.Errorf("%s: got %v", c.typ, err)
		}
	}
}
