package parquetwrite

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

func TestTypesThatSparkRefusesAreReplacedOrNamed(t *testing.T) {
	t.Parallel()
	const id = `"00000000-0000-4000-8000-000000000001"`
	ids := tableOf(message.Column{Type: message.TypeArray, Element: &message.Column{Type: message.TypeUUID}})

	for _, c := range []struct {
		table      *message.Table
		value, typ string
		warnings   int
	}{
		{declared(message.TypeUUID, 0, 0), id, "string", 1},
		{ids, "[" + id + "]", "list<string>", 1},
		{declared(message.TypeTime, 0, 9), `"12:00:00.123456789"`, "string", 1},
		{declared(message.TypeInstant, 0, 9), `"2024-01-31T12:00:00.123456Z"`, "timestamptz(us)", 1},
		{declared(message.TypeTimestamp, 0, 3), `"2024-01-31T12:00:00.123"`, "timestamp(ms)", 0},
		{declared(message.TypeDecimal, 12, 9), `"1.123456789"`, "decimal(12,9)", 0},
		{nil, `{"b":[null]}`, "struct<b: list<string>>", 0},
	} {
		var log strings.Builder
		payload := `{"a":` + c.value + `}`
		for _, compatibility := range []string{"", "spark"} {
			encoder := newTestEncoder(t, tabular.Settings{Compatibility: compatibility}, nil)
			encoder.Log, encoder.WarnsOfSpark = slog.New(slog.NewTextHandler(&log, nil)), true
			encoder.writeAll(batchOf(c.table, payload))

			got, _ := readBack(t, encoder.writeAll(batchOf(c.table, payload)).file)
			if strings.Join(got, "") != payload || compatibility != "" && encoder.spy.types != "a: "+c.typ {
				t.Errorf("%s became %s in %s", payload, got, encoder.spy.types)
			}
		}

		if strings.Count(log.String(), "compatibility: spark") != c.warnings {
			t.Errorf("%s: the log is %q", payload, &log)
		}
	}
}

func TestNanosecondsForSparkAreRoundedOnlyOnRequest(t *testing.T) {
	t.Parallel()
	for onInexact, want := range map[string]string{"": "set on_inexact: round", "round": `00.123457Z"}`} {
		encoder := newTestEncoder(t, tabular.Settings{Compatibility: "spark", OnInexact: onInexact}, nil)
		written := encoder.writeAll(batchOf(declared(message.TypeInstant, 0, 9), `{"a":"2024-01-31T12:00:00.123456789Z"}`))

		if got, _ := readBack(t, written.file); !strings.Contains(strings.Join(append(got, written.refused...), ""), want) {
			t.Errorf("on_inexact %q: wrote %q, refused %q", onInexact, got, written.refused)
		}
	}
}

func TestALostUnitOrZoneIsNamed(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	encoder := newTestEncoder(t, tabular.Settings{}, nil)
	encoder.Log = slog.New(slog.NewTextHandler(&log, nil))

	duration := message.Column{Type: message.TypeInt, Size: 64, Unit: message.Unit{Type: message.TypeInterval, Tick: time.Second}}
	encoder.writeAll(batchOf(tableOf(duration), `{"a":90}`, `{"a":5}`))
	encoder.writeAll(batchOf(tableOf(message.Column{Type: message.TypeTime, InUTC: true}), `{"a":"10:00:00"}`))
	if strings.Count(log.String(), `\"a\" counts seconds`) != 1 || !strings.Contains(log.String(), "in UTC") {
		t.Errorf("the log is %q", &log)
	}
}
