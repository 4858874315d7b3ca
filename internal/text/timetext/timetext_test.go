package timetext

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

func TestParseRefusesWhatIsNoTime(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"", "20260403", "1775210400", "2026-04", "03.04.2026", "2026-02-30", "0000-00-00", "12026-04-03", "2026-04-03 24:00", "2026-04-03 10",
		"2026-04-03 10:00 CET", "20260403T10", "20261303T1000", "1526919030474-55",
	} {
		if got, ok := Parse(text, time.UTC); ok {
			t.Errorf("%q: got %v", text, got)
		}
	}
}

func TestAZoneAppliesOnlyWithoutAnOffset(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}

	for text, want := range map[string]string{
		"2026-07-01 12:00": "2026-07-01T12:00:00+02:00", "2026-07-01 12:00Z": "2026-07-01T14:00:00+02:00",
		"2026-03-29 02:30": "2026-03-29T03:30:00+02:00", "2026-10-25 02:30": "2026-10-25T02:30:00+02:00", "2026-03-29 12:00": "2026-03-29T12:00:00+02:00",
	} {
		var got time.Time
		if allocations := testing.AllocsPerRun(10, func() { got, _ = Parse(text, berlin) }); allocations > 0 || got.Format(time.RFC3339) != want {
			t.Errorf("%s: got %v with %v allocations", text, got, allocations)
		}
	}
}

func FuzzParseReadsWhatPackageTimeReads(f *testing.F) {
	for _, text := range []string{"2026-04-03T10:00:00.5+02:00", "2026-4-3  1:2:3,4-0700", "20260403T100000Z", "2026/04/03 10:00-24", "2026-04-03"} {
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		got, ok := Parse(text, time.UTC)
		if strict, isStrict := Scan([]byte(text), ""); isStrict {
			if lenient, _ := ScanAny([]byte(text)); lenient != strict {
				t.Errorf("Scan gives %+v, and ScanAny %+v", strict, lenient)
			}
		}

		for layout := range strings.SplitSeq("2006-1-2|2006-01-02T15:04:05|2006-01-02T15:04|2006-1-2 15:4:5|2006-1-2 15:4|2006/01/02 15:04|20060102T150405|20060102T1504", "|") {
			for _, offset := range []string{"", "Z07", "Z0700", "Z07:00"} {
				if want, err := time.Parse(layout+offset, text); err == nil && (offset == "" || strings.Contains(layout, "15")) && (!ok || !got.Equal(want)) {
					t.Errorf("%s: got %v, %v, want %v", layout+offset, got, ok, want)
				}
			}
		}
	})
}
