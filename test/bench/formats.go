package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/test/harness"
)

const parquetScript = "duckdb_parquet.py"

// csvToParquet returns a job in which both programs find the types of a CSV file themselves.
func (w *work) csvToParquet(compression string) func(context.Context) (job, error) {
	return func(ctx context.Context) (job, error) {
		csv, _, err := writeFixture(w.dir, w.rows)
		return w.besideDuckDB(ctx, "CSV → Parquet, "+compression, csv, "orders.parquet", compression), err
	}
}

// parquetToJSONL returns a job that reads a file of DuckDB.
func (w *work) parquetToJSONL(ctx context.Context) (job, error) {
	csv, _, err := writeFixture(w.dir, w.rows)
	if err != nil {
		return job{}, err
	}

	parquet := strings.TrimSuffix(csv, "csv") + "parquet"
	err = runCommand(ctx, harness.FormatPeers(&program{ctx: ctx}), script(parquetScript), "copy", csv, parquet, "snappy")
	return w.besideDuckDB(ctx, "Parquet → JSONL", parquet, "orders.jsonl", ""), err
}

// besideDuckDB returns a job in which mqbctl copy and DuckDB take turns. They choose other types and
// spellings, so DuckDB compares the values of their files.
func (w *work) besideDuckDB(ctx context.Context, title, in, name, compression string) job {
	python, out := harness.FormatPeers(&program{ctx: ctx}), filepath.Join(w.filePath("out"), name)
	target := out
	if compression != "" {
		target = "file://" + out + "?compression=" + compression
	}

	ours := variant{name: "mqb", bin: filepath.Join(w.fenced, "mqbctl"), args: func() []string {
		return []string{"copy", in, target, "--data-dir", w.filePath("state"), "-o", "json"}
	}}
	again := ours
	again.name = "mqb again (A/A)"
	theirs := variant{name: (&duckDB{}).name(), bin: python, args: func() []string { return []string{script(parquetScript), "copy", in, out, compression} }}
	if *before != "" {
		theirs = variant{name: "mqb before", bin: filepath.Join(*before, "mqbctl"), args: ours.args}
	}

	digest := func(ctx context.Context) (rows int, sum string, err error) {
		text, err := exec.CommandContext(ctx, python, script(parquetScript), "digest", out).CombinedOutput()
		if err != nil {
			return 0, "", fmt.Errorf("DuckDB: %w\n%s", err, text)
		}

		_, err = fmt.Sscan(string(text), &rows, &sum)
		return rows, sum, err
	}

	j := job{name: w.jobTitle(title), rows: w.rows, variants: []variant{ours, theirs, again}, before: w.cleanOutput, count: w.countLines}
	j.lines = func(ctx context.Context, yield func([]byte)) error {
		_, sum, err := digest(ctx)
		yield(strconv.AppendQuote(nil, sum))
		return err
	}
	if compression != "" {
		j.file = out
		j.count = func(ctx context.Context) (int, error) {
			rows, _, err := digest(ctx)
			return rows, err
		}
	}

	return j
}

// sizeNote returns the size of the job's file for the name of a variant, or "".
func (j job) sizeNote() string {
	info, err := os.Stat(j.file)
	if err != nil {
		return ""
	}

	return fmt.Sprintf(", %.1f MB", float64(info.Size())/1e6)
}

const orderSchema = `{"type": "record", "name": "Order", "fields": [
	{"name": "id", "type": "long"}, {"name": "first_name", "type": "string"}, {"name": "country", "type": "string"},
	{"name": "amount", "type": {"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": 2}},
	{"name": "created_at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
	{"name": "active", "type": "boolean"}, {"name": "attributes", "type": "string"}]}`

func (o order) attributes() string {
	return fmt.Sprintf(`{"tier":"%s","score":%s,"tags":["%s"]}`, o.tier, o.score, strings.Join(o.tags, `","`))
}

func (o order) appendAvro(dst []byte) []byte {
	text := func(value string) { dst = append(binary.AppendVarint(dst, int64(len(value))), value...) }
	cents, _ := strconv.ParseUint(strings.Replace(o.amount, ".", "", 1), 10, 32)
	created, _ := time.Parse(time.RFC3339, o.created)

	dst = binary.AppendVarint(dst, int64(o.id))
	text(o.name)
	text(o.country)
	text(string(binary.BigEndian.AppendUint32(nil, uint32(cents))))
	dst = append(binary.AppendVarint(dst, created.UnixMilli()), 0)
	if o.active {
		dst[len(dst)-1] = 1
	}

	text(o.attributes())
	return dst
}

// typedJSON returns the row as mqb writes it when it reads Avro.
func (o order) typedJSON() []byte {
	return fmt.Appendf(nil, `{"id":%d,"first_name":%q,"country":%q,"amount":%q,"created_at":%q,"active":%t,"attributes":%q}`,
		o.id, o.name, o.country, o.amount, o.created, o.active, o.attributes())
}

// avroToJSONL returns a job that writes the same lines from a topic in Avro, and from one in JSON.
func (w *work) avroToJSONL(ctx context.Context) (job, error) {
	owner := &program{ctx: ctx}
	w.stops = append(w.stops, owner.runCleanups)
	registry := harness.SchemaRegistry(owner)
	id := registry.Register(owner, "orders-value", orderSchema)

	j := job{name: w.jobTitle("Avro from Kafka → JSONL"), rows: w.rows, before: w.resetGroups(w.cleanOutput), count: w.countLines, lines: w.readLines}
	for _, form := range []struct {
		name, steps string
		encode      func(order) []byte
	}{
		{"Avro", fmt.Sprintf("{schema_registry: {url: %q}}", registry.URL), func(o order) []byte { return o.appendAvro(harness.SchemaPrefix(id)) }},
		{"JSON", "", order.typedJSON},
	} {
		topic, err := w.fillTopic(ctx, form.name, form.encode)
		if err != nil {
			return job{}, err
		}

		spec, err := w.writeSpec(form.name, fmt.Sprintf(
			"routes: {job: {input: {kafka: {url: %q, topic: %s, group_id: %s}, steps: [%s]}, output: {file: {path: %q, format: raw, name_by: source_position}}}}",
			w.kafka.Addr, topic, group, form.steps, w.filePath("out")))
		if err != nil {
			return job{}, err
		}

		j.variants = append(j.variants, variant{name: "mqb, " + form.name, bin: filepath.Join(w.fenced, "mqbctl"), args: func() []string {
			return []string{"run", spec, "--data-dir", w.filePath("state"), "-o", "json"}
		}})
	}

	return j, nil
}
