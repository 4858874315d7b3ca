package edit_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/message"
)

// BenchmarkValue converts 100 values in each record, so that the record itself costs little.
func BenchmarkValue(b *testing.B) {
	const values = 100
	for _, c := range []struct{ step, value string }{
		{`hash: "a[*]"`, `"ada17@example.com"`},
		{`format_date: {fields: "a[*]", format: "%d.%m.%Y %H:%M"}`, `"2020-01-01T00:00:30Z"`},
		{`format_date: {fields: "a[*]", timezone: Europe/Berlin}`, `"2020-01-01 00:00:30.5+02:00"`},
		{`parse_date: "a[*]"`, `"2020-01-01 00:00:30"`},
		{`parse_date: {fields: "a[*]", format: "%d.%m.%Y %H:%M"}`, `"01.01.2020 00:30"`},
		{`cast: {"a[*]": timestamptz}`, `"2020-01-01T00:00:30Z"`},
		{`cast: {"a[*]": int}`, `"1234"`},
		{`cast: {"a[*]": "decimal(12,2)"}`, `"19.99"`},
		{`cast: {"a[*]": float}`, `"19.99"`},
		{`cast: {"a[*]": bool}`, `"true"`},
	} {
		b.Run(c.step, func(b *testing.B) {
			steps, batch := open(b, c.step), message.NewBatch()
			payload := []byte(`{"a":[` + strings.Repeat(c.value+",", values-1) + c.value + `]}`)

			for b.ReportAllocs(); b.Loop(); {
				batch.Clear()
				if batch.Append(payload, 0, 1); steps.run(batch) != nil || len(steps.log.String()) > 0 {
					b.Fatal("the value was not converted")
				}
			}

			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*values), "ns/value")
		})
	}
}
