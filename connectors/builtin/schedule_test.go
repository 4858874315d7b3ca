package builtin_test

import (
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

func TestSchedules(t *testing.T) {
	t.Parallel()

	const (
		query   = `input: {sqlx: {url: "postgres://db/a", query: SELECT 1}}, `
		table   = `input: {sqlx: {url: "postgres://db/a", table: t, cursor_column: id}}, `
		offsets = `input: {http_bulk: {url: "http://api", read: {path: "/a?offset={cursor}"}}}, `
		links   = `input: {http_bulk: {url: "http://api", read: {path: /a, cursor: {link: true}}}}, `
		replace = `output: {sqlx: {url: "postgres://db/b", table: t, columns: auto, load_mode: replace}}, `
		daily   = `schedule: "@daily"`
		onlyNew = `schedule: {cron: "@daily", read: new}`
		all     = "the whole input"
	)

	for text, want := range map[string]string{
		query + daily:           all,
		offsets + daily:         all,
		table + replace + daily: all,
		table + daily:           "@daily (UTC); each run reads what is new",
		offsets + onlyNew:       "what is new",

		table + `schedule: {cron: "0 3 * * *", zone: Asia/Tokyo, read: all}`:                     "0 3 * * * (Asia/Tokyo); each run reads and writes the whole input",
		query + `output: {file: {path: "a-${run:date}.csv", format: csv}}, ` + daily:             all,
		query + `output: {file: {path: a.csv, format: csv}}, existing_parts: skip, ` + daily:     all,
		query + `output: {object_store: {url: "s3://b/${run:time}", format: parquet}}, ` + daily: all,

		query + onlyNew:           "schedule.read: new needs an input that can continue",
		links + onlyNew:           "schedule.read: new needs an input that can continue",
		table + replace + onlyNew: "schedule.read: new needs an input that can continue",

		query + `schedule: "0 3 * *"`:                      "schedule.cron: is not a schedule: expected exactly 5 fields",
		query + `schedule: {zone: UTC}`:                    "schedule.cron: is required",
		query + `schedule: {cron: "@daily", zone: Berlin}`: "schedule.zone: is not a time zone",
		query + `schedule: {cron: "@daily", zone: Local}`:  "schedule.zone: is not a time zone",
		query + "exit_on_empty: false, " + daily:           "exit_on_empty is false",
		table + "delivery_mode: shared_outbox, " + daily:   "cannot be combined with a shared outbox",
		`input: {http: {url: "127.0.0.1:80"}}, ` + daily:   "http would miss what arrives between two runs",

		`input: {amqp: {url: "amqp://b", queue: q}}, schedule: {cron: "@daily", read: all}`: "amqp cannot be read again",

		query + `output: {file: {path: a.csv}}, ` + daily:                                                    "would stop at the files of the run before",
		query + `output: {object_store: {url: "s3://b/a", format: parquet}}, existing_parts: skip, ` + daily: "would stop at the files of the run before",
		query + `output: {fanout: [{file: {path: "${run:date}"}}, {null: {}}]}, ` + daily:                    "in a route of their own",
		query + `output: {file: {path: "${run:date}-${run:hour}"}}, ` + daily:                                "only ${run:date} and ${run:time} exist",
		table + `output: {file: {path: "${run:date}"}}, ` + daily:                                            "use them there with read: all",
		`input: {static: "${run:date}"}, ` + daily:                                                           "they name the files",
	} {
		var got string
		if file, err := route.Decode("f.yaml", []byte("r: {"+text+"}"), builtin.Registry(), route.Options{}); err != nil {
			got = err.Error()
		} else {
			got = decodeForRun(t, file.Routes[0]).Schedule.Describe()
		}

		if !strings.Contains(got, want) {
			t.Errorf("%s\n got %s\nwant %s", text, got, want)
		}
	}
}

// decodeForRun decodes the stored form of a route, as a node does when a run begins.
func decodeForRun(t *testing.T, spec *route.Spec) *route.Spec {
	t.Helper()

	stored, err := route.DecodeRoute("r", spec.Schedule.FillRun(spec.Normalized(), time.Now()), builtin.Registry())
	if err != nil || !stored.ExitOnEmpty {
		t.Fatalf("%s: %v", spec.Normalized(), err)
	}

	return stored
}

func TestARunIsNamedAfterItsDayInTheZone(t *testing.T) {
	t.Parallel()

	spec, err := route.DecodeRoute("r", `{input: {static: x}, schedule: {cron: "@daily", zone: Asia/Tokyo}}`, builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	if got := spec.Schedule.FillRun("${run:date} ${run:time}", time.Date(2027, 1, 4, 15, 0, 0, 0, time.UTC)); got != "2027-01-05 20270104T150000Z" {
		t.Error(got)
	}
}
