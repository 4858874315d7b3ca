package cron

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

func mustParse(t *testing.T, expression, zone string) *Schedule {
	t.Helper()

	location, err := time.LoadLocation(zone)
	if err != nil {
		t.Fatal(err)
	}

	schedule, err := Parse(expression, location)
	if err != nil {
		t.Fatal(err)
	}

	return schedule
}

func TestNext(t *testing.T) {
	for _, c := range []struct{ expression, zone, times string }{
		{"30 2 * * *", "Europe/Berlin", "2027-03-27T01:30:00Z 2027-03-28T01:00:00Z 2027-03-29T00:30:00Z"},
		{"30 2 * * *", "Europe/Berlin", "2027-10-30T00:30:00Z 2027-10-31T00:30:00Z 2027-11-01T01:30:00Z"},
		{"30 2 * * *", "Europe/Berlin", "2027-10-31T01:10:00Z 2027-11-01T01:30:00Z"},
		{"0,30 2,3 * * *", "Europe/Berlin", "2027-03-28T00:00:00Z 2027-03-28T01:00:00Z 2027-03-28T01:30:00Z"},
		{"30 * * * *", "Europe/Berlin", "2027-10-30T23:30:00Z 2027-10-31T00:30:00Z 2027-10-31T01:30:00Z 2027-10-31T02:30:00Z"},
		{"0 * 1 7 *", "Europe/Berlin", "2027-01-01T00:00:00Z 2027-06-30T22:00:00Z"},
		{"@daily", "America/Santiago", "2027-09-04T04:00:00Z 2027-09-05T04:00:00Z 2027-09-06T03:00:00Z"},
		{"0 12 * * *", "Pacific/Apia", "2011-12-29T22:00:00Z 2011-12-30T10:00:00Z 2011-12-30T22:00:00Z"},
		{"0 9 * * mon-fri", "UTC", "2027-01-08T09:00:00Z 2027-01-11T09:00:00Z"},
		{"0 0 29 2 *", "UTC", "2027-01-01T00:00:00Z 2028-02-29T00:00:00Z 2032-02-29T00:00:00Z"},
		{" @every   90s", "UTC", "2027-01-01T00:00:07Z 2027-01-01T00:01:30Z 2027-01-01T00:03:00Z"},
	} {
		schedule, times := mustParse(t, c.expression, c.zone), strings.Fields(c.times)
		at, _ := time.Parse(time.RFC3339, times[0])

		for _, want := range times[1:] {
			if at = schedule.Next(at); at.Format(time.RFC3339) != want {
				t.Errorf("%s: got %s, want %s", schedule, at, want)
			}
		}
	}
}

// The judge watches the clock of a zone minute by minute, as a cron daemon does.
func TestNextAgreesWithAWatchedClock(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	changes := map[string][]string{
		"Europe/Berlin": {"2027-03-28", "2027-10-31"}, "America/New_York": {"2027-03-14", "2027-11-07"}, "America/Santiago": {"2027-04-04", "2027-09-05"},
		"Australia/Lord_Howe": {"2027-04-03", "2027-10-02"}, "Antarctica/Troll": {"2027-03-28", "2027-10-31"}, "Asia/Kathmandu": {"2027-01-01"},
	}

	for zone, days := range changes {
		for i := range 12 {
			minutes, hours, hourField := []int{0, 1 + rng.IntN(59)}, []int{rng.IntN(4), []int{1, 2, 3, 23}[rng.IntN(4)]}, "*"
			if i%3 > 0 {
				hourField = fmt.Sprintf("%d,%d", hours[0], hours[1])
			}

			schedule := mustParse(t, fmt.Sprintf("%d,%d %s * * *", minutes[0], minutes[1], hourField), zone)
			matches := func(clock time.Time) bool {
				return slices.Contains(minutes, clock.Minute()) && (hourField == "*" || slices.Contains(hours, clock.Hour()))
			}

			day, _ := time.Parse(time.DateOnly, days[i%len(days)])
			first := day.AddDate(0, 0, -2)
			highest, last := schedule.reading(first), first

			for now := first.Add(time.Minute); now.Before(day.AddDate(0, 0, 2)); now = now.Add(time.Minute) {
				isDue := false
				for highest.Before(schedule.reading(now)) {
					highest = highest.Add(time.Minute)
					isDue = isDue || matches(highest)
				}

				if hourField == "*" {
					isDue = matches(schedule.reading(now))
				}

				if got := schedule.Next(now.Add(-time.Duration(1 + rng.Int64N(int64(time.Minute))))); got.Equal(now) != isDue {
					t.Fatalf("%s: due at %s is %v, but Next is %s", schedule, now, isDue, got)
				}

				if isDue && !schedule.Next(last).Equal(now) {
					t.Fatalf("%s: after %s comes %s, want %s", schedule, last, schedule.Next(last), now)
				}

				if isDue {
					last = now
				}
			}
		}
	}
}

func TestLatestAfterCenturies(t *testing.T) {
	now := time.Date(2400, 5, 6, 7, 8, 9, 0, time.UTC)
	for expression, want := range map[string]string{"@every 2s": "2400-05-06T07:08:08Z", "0 3 1 * *": "2400-05-01T03:00:00Z"} {
		schedule := mustParse(t, expression, "UTC")
		known := schedule.Next(time.Unix(0, 0))

		if got := schedule.Latest(known, now).Format(time.RFC3339); got != want {
			t.Errorf("%s: got %s, want %s", expression, got, want)
		}

		if got := schedule.Latest(known, known.Add(time.Second)); !got.Equal(known) {
			t.Errorf("%s: got %s, want %s", expression, got, known)
		}
	}
}

func TestParseRefuses(t *testing.T) {
	for _, expression := range []string{"", "* * * *", "0 0 3 * * *", "60 * * * *", "0 22-2 * * *", "0 0 30 2 *", ", * * * *", "@reboot", "@every 0s", "@every 1500ms", "@every 48h", "TZ=UTC", "CRON_TZ=UTC 0 3 * * *"} {
		if _, err := Parse(expression, time.UTC); err == nil {
			t.Errorf("%q is accepted", expression)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, seed := range []string{"30 2 * * *", "*/5 * 1,15 jan-jun 1", "@every 5m", "@weekly"} {
		f.Add(seed, uint32(1_800_000_000))
	}

	zone, _ := time.LoadLocation("Australia/Lord_Howe")

	f.Fuzz(func(t *testing.T, expression string, seconds uint32) {
		schedule, err := Parse(expression, zone)
		if err != nil {
			return
		}

		after := time.Unix(int64(seconds), 0)
		if next := schedule.Next(after); !next.IsZero() && !next.After(after) {
			t.Errorf("%s comes after %s", next, after)
		}
	})
}
