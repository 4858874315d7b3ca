package edit_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const syslogStep = `parse_date: {fields: a, format: "%b %e %T", timezone: UTC}`

// setClock moves the fake clock of a bubble forward.
func setClock(t *testing.T, text string) {
	t.Helper()
	at, err := time.Parse(time.DateTime, text)
	must(t, err)

	time.Sleep(time.Until(at))
}

func TestATimeWithoutAYearIsTheLatestThatCanBeMeant(t *testing.T) {
	t.Parallel()
	const syslog = `format: "%b %e %T", timezone: `
	for _, c := range []struct{ now, keys, in, want string }{
		{"2027-01-05 12:00:00", syslog + "UTC", "Jan  4 12:00:00", "2027-01-04T12:00:00Z"},
		{"2027-01-01 00:00:01", syslog + "UTC", "Dec 31 23:59:59", "2026-12-31T23:59:59Z"},
		{"2026-12-31 23:59:00", syslog + "UTC", "Jan  1 00:03:00", "2027-01-01T00:03:00Z"}, // the writer's clock is ahead
		{"2026-12-31 10:00:00", syslog + "Pacific/Kiritimati", "Jan  1 00:00:00", "2026-12-31T10:00:00Z"},
		{"2027-01-01 10:00:00", syslog + "Pacific/Pago_Pago", "Dec 31 23:00:00", "2027-01-01T10:00:00Z"},
		{"2027-01-05 12:00:00", syslog + "Europe/Berlin", "Mar 29 03:00:00", "2026-03-29T01:00:00Z"}, // summer time began on that day in 2026
		{"2027-01-05 12:00:00", syslog + "UTC", "Jan 20 12:00:00", "2026-01-20T12:00:00Z"},
		{"2029-01-05 12:00:00", syslog + "UTC", "Feb 29 12:00:00", "2028-02-29T12:00:00Z"},
		{"2104-01-05 12:00:00", syslog + "UTC", "Feb 29 12:00:00", "2096-02-29T12:00:00Z"},
		{"2027-01-05 12:00:00", syslog + "UTC", "Feb 30 12:00:00", `bad: "Feb 30 12:00:00", which is not a date`},
		{"2027-01-05 12:00:00", `format: "%a %b %e"`, "Fri Oct 10", "2025-10-10"},
		{"2027-01-05 12:00:00", `format: "%m%d %T %z"`, "1231 23:30:00 -0100", "2027-01-01T00:30:00Z"},
		{"2027-01-05 12:00:00", `format: ["%b %e %Y", "%b %e"]`, "Oct 10 2030", "2030-10-10"},
	} {
		synctest.Test(t, func(t *testing.T) {
			if !strings.HasPrefix(c.want, "bad: ") {
				c.want = `{"a":"` + c.want + `"}`
			}

			setClock(t, c.now)
			check(t, nil, []example{{"parse_date: {fields: a, " + c.keys + "}", `{"a":"` + c.in + `"}`, c.want}})
		})
	}
}

// Each line is read on each day from a week before its time until it is 358 days old. The years include a leap year.
func TestARepeatGetsTheSameYear(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	synctest.Test(t, func(t *testing.T) {
		c := open(t, syslogStep)
		for setClock(t, "2027-12-01 00:00:00"); time.Now().Year() < 2030; time.Sleep(day) {
			for age := -7 * day; age < 358*day; age += day - time.Second {
				written := time.Now().UTC().Add(-age)
				got := c.result(batchOf(`{"a":"` + written.Format(time.Stamp) + `"}`))
				if want := `{"a":"` + written.Format(time.RFC3339) + `"}`; got != want {
					t.Fatalf("on %v: got %s, want %s", time.Now(), got, want)
				}
			}
		}
	})
}

// A part that was promised with the other year must not stop the route, so the step says that it varies.
func TestTheYearOfALineChangesAtTheAgeOf358Days(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, c := range [][2]string{{"2027-01-05 11:59:59", "2026"}, {"2027-01-05 12:00:00", "2027"}} {
			setClock(t, c[0])
			check(t, nil, []example{{syslogStep, `{"a":"Jan 12 12:00:00"}`, `{"a":"` + c[1] + `-01-12T12:00:00Z"}`}})
		}
	})

	for steps, want := range map[string]bool{syslogStep: true, `parse_date: {fields: a, format: [iso, unix, "%F"]}`: false} {
		spec, err := decode(steps)
		must(t, err)

		equal(t, steps+" varies", spec.Input.Middlewares[0].Capabilities().Varies, want)
	}
}

func TestTheTimeOfAMessageChoosesTheYear(t *testing.T) {
	t.Parallel()
	b := batchOf(`{"a":"Dec 31 23:59:59"}`)
	b.SetTime(time.Date(2020, 1, 1, 0, 0, 5, 0, time.UTC).UnixMilli())

	equal(t, "the result", open(t, syslogStep).result(b), `{"a":"2019-12-31T23:59:59Z"}`)
}

func TestAFractionMayFollowAComma(t *testing.T) {
	t.Parallel()
	check(t, nil, []example{
		{`parse_date: {fields: a, format: "%F %T%.f"}`, `{"a":"2026-10-10 13:55:36,120"}`, `{"a":"2026-10-10T13:55:36.12"}`},
		{`parse_date: {fields: a, format: "%F %T%.3f %z"}`, `{"a":"2026-10-10 13:55:36,120 +0100"}`, `{"a":"2026-10-10T12:55:36.12Z"}`},
		{`parse_date: {fields: a, format: "%F %T%.f"}`, `{"a":"2026-10-10 13:55:36,"}`, `bad: is not a date`},
		// A comma that a format names is no decimal mark.
		{`parse_date: {fields: a, format: "%T%.f,%F"}`, `{"a":"13:55:36,2026-10-10"}`, `{"a":"2026-10-10T13:55:36"}`},
		{`parse_date: {fields: a, format: ["%Y-%m %T%.f", "%Y-%m %T,%d"]}`, `{"a":"2026-10 13:55:36,12"}`, `{"a":"2026-10-12T13:55:36"}`},
	})
}

func TestAnErrorShowsTheDate(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("ä", 40)
	check(t, nil, []example{
		{`parse_date: a`, `{"a":"10/Oct/26\u001b\n"}`, `bad: field a is "10/Oct/26\x1b\n", which is not a date in the format iso`},
		{`parse_date: a`, `{"a":"` + long + `s3cret"}`, `bad: field a is "` + long + `"…, which`},
		{`parse_date: a`, `{"a":{"b":"s3cret"}}`, `bad: field a is an object, which`},
		{`parse_date: a`, `{"a":"http://u:s3cret@example.com/"}`, `bad: field a is "http://u:`},
		{`format_date: a`, `{"a":20261310}`, `bad: field a is 20261310, which`},
		{`cast: {b: int, a: timestamptz}`, `{"a":"yesterday"}`, `bad: field a is "yesterday", which`},
		{`cast: {b: int, a: date}`, `{"b":"s3cret"}`, `bad: field b is a string of 6 characters, which`},
		// A secret of the route is masked before the text is cut.
		{`hash: {fields: b, key: s3cret-of-this-route-0123456789}; parse_date: a`, `{"a":"` + long[:60] + `s3cret-of-this-route-0123456789"}`, `bad: field a is "ää`},
	})
}
