package main

import (
	"context"
	"fmt"
	"path/filepath"
)

// reshapeScript does the same as peers/benthos/reshape.blobl.
const reshapeScript = `
REGIONS = {"DE": "EU", "FR": "EU", "ES": "EU", "PL": "EU", "US": "NA", "CA": "NA"}

def process(msg):
    order = msg.payload
    attributes = json(order["attributes"])
    cents = int(number(order["amount"]) * 100)
    return {
        "id": int(order["id"]),
        "customer": {"name": order["first_name"].upper(), "region": REGIONS.get(order["country"], "other")},
        "day": order["created_at"][:10],
        "cents": cents,
        "size": "large" if cents >= 500000 else "small",
        "active": order["active"] == "true",
        "labels": [attributes["tier"] + ":" + tag for tag in attributes["tags"] if tag != "trial"],
    }
`

// scriptJob reshapes each record of a file with a script, and in Benthos with Bloblang. format is csv or raw.
func (w *work) scriptJob(title, format string) func(context.Context) (job, error) {
	return func(context.Context) (job, error) {
		in, jsonl, err := writeFixture(w.dir, w.rows)
		if err != nil {
			return job{}, err
		}

		config := "reshape-csv.yaml"
		if format == "raw" {
			in, config = jsonl, "reshape-jsonl.yaml"
		}

		j := job{name: w.jobTitle(title), rows: w.rows, before: w.cleanOutput, count: w.countLines, lines: w.readLines}
		err = w.addRun(&j, "mqb", w.fenced, fmt.Sprintf(
			"orders: {exit_on_empty: true, input: {file: {path: %q, format: %s}, steps: [{script: %q}]}, output: {file: {path: %q, format: raw}}}\n",
			in, format, reshapeScript, w.outputPath()))

		for _, p := range w.peers {
			if b, ok := p.(*benthos); ok {
				j.variants = append(j.variants, variant{name: b.name(), bin: b.bin, env: []string{"IN=" + in, "OUT=" + w.outputPath()}, args: func() []string {
					return []string{"run", script(filepath.Join("benthos", config))}
				}})
			}
		}

		return j, err
	}
}
