package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// fiveSteps keep about nine sales in ten. peers/duckdb_steps.py and peers/benthos/five-steps.yaml do the same.
const fiveSteps = `
        - filter: price >= 5 && country != "CA"
        - hash: [email]
        - set: {total: {expression: price * qty}, last_name: {expression: upper(last_name)}}
        - format_date: {fields: [created_at], format: "%d.%m.%Y %H:%M"}
        - drop: [phone]`

// nestedPaths adapts fiveSteps to sale.nestedJSON.
var nestedPaths = strings.NewReplacer("price", "item.price", "qty", "item.qty", "total", "item.total", "created_at", "audit.created_at",
	"country", "customer.country", "email", "customer.email", "last_name", "customer.last_name", "phone", "customer.phone")

// fiveRoute has only default settings. Without format: raw, the output would wrap each record in an object with its id.
const fiveRoute = `routes:
  sales:
    input:
      %s
      steps:%s
    output:
      file: {path: %q, format: raw}
`

// newFiveJob returns a job in which mqb, and the programs of -before, must write the same bytes.
func (w *work) newFiveJob(title, input, steps, output string) (job, error) {
	j, route := w.newOrderedJob(title), fmt.Sprintf(fiveRoute, input, steps, output)
	j.kept = keptSales(w.rows)

	err := w.addRun(&j, "mqb", w.fenced, route)
	if *before != "" {
		err = errors.Join(err, w.addRun(&j, "mqb before", *before, route))
	}

	return j, err
}

func (w *work) salesPath() string { return w.filePath("sales.jsonl") }

func (w *work) newJSONLJob(title string, encode func(sale) string, steps string) (job, error) {
	if err := writeSales(w.salesPath(), "", w.rows, encode); err != nil {
		return job{}, err
	}

	return w.newFiveJob("JSONL → JSONL, "+title, fmt.Sprintf("file: {path: %q}", w.salesPath()), steps, w.outputPath())
}

func (w *work) fiveFromJSONL(context.Context) (job, error) {
	j, err := w.newJSONLJob("five steps", sale.flatJSON, fiveSteps)

	in, out := w.salesPath(), w.outputPath()
	addPeer := func(name, bin string, env []string, args ...string) {
		j.variants = append(j.variants, variant{name: name, bin: bin, env: env, args: func() []string { return args }, isPeer: true})
	}

	for _, installed := range w.peers {
		switch p := installed.(type) {
		case *duckDB:
			addPeer(p.name(), filepath.Join(p.venv, "bin", "python"), nil, script("duckdb_steps.py"), in, out)
		case *benthos:
			// Its garbage collector takes half of its time, unless it gets more memory.
			config := script("benthos/five-steps.yaml")
			addPeer(p.name(), p.bin, []string{"IN=" + in, "OUT=" + out}, "run", config)
			addPeer(p.name()+", GOGC=800", p.bin, []string{"IN=" + in, "OUT=" + out, "GOGC=800"}, "run", config)
		}
	}

	return j, err
}

func (w *work) fiveFromNested(title string, encode func(sale) string, steps string) func(context.Context) (job, error) {
	return func(context.Context) (job, error) { return w.newJSONLJob(title, encode, steps) }
}

func (w *work) fiveFromCSV(context.Context) (job, error) {
	in := w.filePath("sales.csv")
	if err := writeSales(in, salesHeader, w.rows, sale.csvRow); err != nil {
		return job{}, err
	}

	return w.newFiveJob("CSV → JSONL, five steps", fmt.Sprintf("file: {path: %q, format: csv}", in), fiveSteps, w.outputPath())
}

// fiveFromKafka writes a file for each partition, since only a partition has an order.
func (w *work) fiveFromKafka(ctx context.Context) (job, error) {
	topic, err := w.fillWithRecords(ctx, "sales", func(o order) *kgo.Record {
		return &kgo.Record{Key: []byte(strconv.Itoa(o.id)), Value: []byte(saleOf(o).flatJSON())}
	})
	if err != nil {
		return job{}, err
	}

	input := fmt.Sprintf("kafka: {url: %q, topic: %s, group_id: %s}", w.kafka.Addr, topic, group)
	j, err := w.newFiveJob("Kafka → JSONL, five steps", input, fiveSteps, w.filePath("out/orders.${partition}.jsonl"))
	j.before = w.resetGroups(j.before)

	return j, err
}

// salesTable logs whole old rows, so that the steps have the fields of a deleted row.
const salesTable = `CREATE TABLE sales (id int8 PRIMARY KEY, first_name text, last_name text, email text, phone text, country text, sku text,
		price numeric(10, 2), qty int4, created_at timestamptz);
	ALTER TABLE sales REPLICA IDENTITY FULL;
	ALTER PUBLICATION shop ADD TABLE sales`

// salesChanges inserts %d rows. It updates four in five, and deletes the others. The filter drops each tenth row.
const salesChanges = `DO $$ DECLARE total int8 := %d; low int8 := 1; BEGIN WHILE low <= total LOOP
	SET LOCAL synchronous_commit = off;
	INSERT INTO sales SELECT i, 'Ada', 'Lovelace', concat('ada', i, '@example.com'), concat('+49301', i), CASE i %% 10 WHEN 0 THEN 'CA' ELSE 'DE' END,
		concat('SKU-', i * 104729 %% 50000), 5 + i * 7919 %% 49500 / 100.0, 1 + i %% 9, timestamptz '2020-01-01 00:00Z' + i * interval '45 s'
		FROM generate_series(low, least(low + 99, total)) i;
	UPDATE sales SET qty = qty + 1 WHERE id >= low AND id %% 5 != 1;
	DELETE FROM sales WHERE id >= low AND id %% 5 = 1;
	COMMIT; low := low + 100; END LOOP; END $$`

// fiveFromChanges reads a backlog of PostgreSQL's log to its end.
func (w *work) fiveFromChanges(ctx context.Context) (job, error) {
	p := &program{ctx: ctx}
	stop := sync.OnceFunc(p.runCleanups)
	w.stops = append(w.stops, stop)

	source, inserted := startPostgresShop(p), w.rows/2
	source.execute(salesTable)

	j, err := w.newFiveJob("PostgreSQL changes → JSONL, five steps", source.input, fiveSteps, w.outputPath())
	if err != nil {
		return job{}, err
	}

	j.rows, j.kept, j.stop = 2*inserted, 2*(inserted-inserted/10), stop
	j.before = func(ctx context.Context) error {
		source.rewind()
		return w.cleanOutput(ctx)
	}

	// Each run continues from the state of a run before the backlog, in which the route has taken over the slot.
	for i, run := range j.variants {
		firstState := p.TempDir()
		if err := j.before(ctx); err != nil {
			return job{}, err
		}

		if err := errors.Join(runCommand(ctx, run.bin, run.args()...), os.CopyFS(firstState, os.DirFS(w.filePath("state")))); err != nil {
			return job{}, err
		}

		j.variants[i].measure = func(ctx context.Context) (sample, error) {
			if err := os.CopyFS(w.filePath("state"), os.DirFS(firstState)); err != nil {
				return sample{}, err
			}

			return measureRun(ctx, run)
		}
	}

	source.execute(fmt.Sprintf(salesChanges, inserted))

	return j, nil
}
