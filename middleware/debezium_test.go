package middleware_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
)

func TestDebeziumCountsSkippedMessagesOnlyUpToAStop(t *testing.T) {
	const event, heartbeat = `{"op":"c","after":{"born":1}}`, `{"ts_ms":1}`
	for onError, want := range map[string]struct {
		last     string
		filtered int
	}{"stop": {event, 1}, "drop": {`{"born":"1970-01-02"}`, 2}} {
		b := batch(heartbeat, event, "bad", heartbeat, event)
		err := build(t, "debezium: {schemas: false, column_types: {born: Date}}", onError).Process(t.Context(), b)

		bad, _ := errors.AsType[*connectors.RowsError](err)
		if bad == nil || len(bad.Rows) != 1 || string(b.Payload(bad.Rows[0].Index)) != "bad" {
			t.Fatalf("%s: %v in %s", onError, err, payloads(b))
		}

		if string(b.Payload(b.Len()-1)) != want.last || b.Filtered != want.filtered || b.Len() != b.Read-b.Filtered {
			t.Errorf("%s: %d filtered, and left %s", onError, b.Filtered, payloads(b))
		}
	}
}

func TestDebeziumRefusesSettingsWithoutAnEffect(t *testing.T) {
	for _, test := range []struct{ side, settings, want string }{
		{"input", "{decimals: string}", "is only for outputs"},
		{"output", "{schemas: false, column_types: {a: Date}}", "is only for inputs"},
		{"input", "{column_types: {a: Date}}", "set schemas: false"},
		{"input", "{schemas: false, column_types: {a: Day}}", `a: "Day" is not a type of Debezium`},
		{"input", "{schemas: false, column_types: {a: Decimal}}", "Decimal needs its scale, as in Decimal(2)"},
	} {
		if got := refused(t, test.side, "debezium: "+test.settings); !strings.Contains(got, test.want) {
			t.Errorf("%s: %s, want %q", test.settings, got, test.want)
		}
	}
}
