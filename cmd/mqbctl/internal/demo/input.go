package demo

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	partitions       = 6
	rowsPerPartition = 200_000
	totalRecords     = partitions * rowsPerPartition

	ordersRoute = "orders"

	feedInterval = 200 * time.Millisecond
	// feedTime is how long the input takes to arrive, if the script keeps up.
	feedTime = 25 * time.Second
	// The last reservedRows of each file only trickle in until the script has ended, so that a slow machine
	// still has commits to interrupt.
	reservedRows, trickleRows = 10_000, 4
)

func partitionName(i int) string { return fmt.Sprintf("orders-%d.csv", i+1) }

// ordersSpec is the route of the demo. Its checkpoints are in files, since that is the store with the trap.
func ordersSpec(w workspace) string {
	store := url.URL{Scheme: "file", Path: w.file("checkpoints")}
	return fmt.Sprintf(`routes:
  %s:
    input:
      file: {path: %q, format: csv}
    output:
      file: {path: %q, format: raw, name_by: source_position}
    checkpoint_store: %q
    shared_storage: true
    required_delivery: exactly-once
    roll: {age: 500ms}
`, ordersRoute, w.file("orders-*.csv"), w.file("orders"), store.String())
}

// orderFiles appends rows to the input of the route. The files take turns with the ids.
type orderFiles struct {
	workspace workspace
	rows      int // in each file
	buffer    []byte
}

func (o *orderFiles) create() error {
	for i := range partitions {
		if err := appendFile(o.workspace.file(partitionName(i)), []byte("id,customer,amount\n")); err != nil {
			return err
		}
	}

	return o.growTo(trickleRows)
}

// growTo appends to each file until it has this many rows.
func (o *orderFiles) growTo(rows int) error {
	for i := range partitions {
		o.buffer = o.buffer[:0]
		for row := o.rows; row < rows; row++ {
			id := row*partitions + i + 1
			o.buffer = fmt.Appendf(o.buffer, "%d,c%d,%d.%02d\n", id, id%977, id%499, id%100)
		}

		if err := appendFile(o.workspace.file(partitionName(i)), o.buffer); err != nil {
			return err
		}
	}

	o.rows = rows
	return nil
}

// feed fills the files at a steady rate. It doesn't complete them before scriptEnded is closed.
func (o *orderFiles) feed(ctx context.Context, scriptEnded <-chan struct{}) error {
	const step = int(rowsPerPartition * feedInterval / feedTime)
	for range wait.Ticks(ctx, feedInterval) {
		rows := min(o.rows+step, rowsPerPartition)
		if !wait.IsClosed(scriptEnded) && rows > rowsPerPartition-reservedRows {
			rows = min(o.rows+trickleRows, rowsPerPartition-1)
		}

		if err := o.growTo(rows); err != nil || rows == rowsPerPartition {
			return err
		}
	}

	return nil
}

func appendFile(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}

	_, err = f.Write(text)
	return errors.Join(err, f.Close())
}
