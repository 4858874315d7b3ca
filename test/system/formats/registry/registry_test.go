//go:build servers

// Package registry_test tests the steps schema_registry, avro and protobuf: alone, through real servers, and
// against the serializers of Python's confluent-kafka.
package registry_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	orderV1  = `{"type":"record","name":"shop.Order","fields":[{"name":"id","type":"long"}]}`
	orderV2  = `{"type":"record","name":"shop.Order","fields":[{"name":"id","type":"long"},{"name":"note","type":"string","default":"none"}]}`
	orderKey = `{"type":"record","name":"shop.Key","fields":[{"name":"id","type":"long"}]}`

	// tombstone stands for the value of a tombstone in batchOf and check.
	tombstone    = "(tombstone)"
	tombstoneKey = "mqb.kafka.tombstone"
)

// Routes with a place for one step. Their endpoints are never opened.
const (
	ordersTopic  = "kafka: {url: 'broker.invalid:9092', topic: orders}"
	readingRoute = "input: {" + ordersTopic + ", steps: [%s]}\n"
	writingRoute = "input: {static: x}\noutput: {" + ordersTopic + ", steps: [%s]}\n"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}

	return value
}

func framed(id int, body string) string { return string(harness.SchemaPrefix(id)) + body }

func registryStep(server *harness.RegistryServer, settings string) string {
	return fmt.Sprintf("{schema_registry: {url: %q, %s}}", server.URL, settings)
}

func writeFile(t testing.TB, dir, name, text string) string {
	path := filepath.Join(dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}

	return path
}

// openStage builds the only step of a route like a node.
func openStage(t testing.TB, routeText, step string) connectors.Stage {
	t.Helper()
	if !strings.Contains(routeText, "on_error") {
		routeText += "on_error: drop\n"
	}

	spec, err := route.DecodeRoute("r", fmt.Sprintf(routeText, step), builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	spec = must(spec.WithSecrets())
	stages, err := builtin.Registry().Stages(spec, append(spec.Input.Middlewares, spec.Output.Middlewares...), nil, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = stages[0].Close() })
	return stages[0]
}

func openStep(t testing.TB, routeText, step string) connectors.Middleware {
	t.Helper()
	return must(openStage(t, routeText, step).Open(t.Context(), connectors.Claim{Log: slog.New(slog.DiscardHandler)}))
}

// batchOf takes values, or "key => value".
func batchOf(records ...string) *message.Batch {
	batch := message.NewBatch()
	for i, record := range records {
		key, value, hasKey := strings.Cut(record, " => ")
		if !hasKey {
			value = key
		}

		batch.Append([]byte(strings.TrimPrefix(value, tombstone)), int64(i), int64(i+1))
		if batch.Read++; hasKey {
			batch.SetKey([]byte(key))
		}

		if value == tombstone {
			batch.AddText(tombstoneKey, "true")
		}
	}

	return batch
}

func recordOf(batch *message.Batch, i int) string {
	record := string(batch.Payload(i))
	if _, ok := batch.Meta(i, tombstoneKey); ok && record == "" {
		record = tombstone
	}

	if key := batch.Key(i); key != nil {
		return string(key) + " => " + record
	}

	return record
}

// check runs a step. Each wanted result is a record, or "!" and a part of the reason for refusing it.
func check(t testing.TB, step connectors.Middleware, batch *message.Batch, want ...string) *message.Batch {
	t.Helper()
	before := message.NewBatch()
	before.AppendAll(batch)

	refused := map[int]error{}
	err := step.Process(t.Context(), batch)
	if rows, ok := errors.AsType[*connectors.RowsError](err); ok {
		for _, row := range rows.Rows {
			refused[row.Index] = row.Err
		}
	} else if err != nil {
		t.Fatal(err)
	}

	if batch.Len() != len(want) {
		t.Fatalf("%d records, want %d", batch.Len(), len(want))
	}

	for i, record := range want {
		reason, isBad := strings.CutPrefix(record, "!")
		if isBad {
			record = recordOf(before, int(batch.Msg(i).Ordinal))
		}

		if got := recordOf(batch, i); got != record || isBad != (refused[i] != nil) || isBad && !strings.Contains(refused[i].Error(), reason) {
			t.Errorf("record %d is %q, error %v; want %q", i, got, refused[i], want[i])
		}
	}

	return batch
}

// checkFails runs a step that must end its run, and blame no record.
func checkFails(t testing.TB, step connectors.Middleware, batch *message.Batch, class connectors.Class, text string) error {
	t.Helper()
	err := step.Process(t.Context(), batch)
	if connectors.Classify(err) != class || !strings.Contains(fmt.Sprint(err), text) {
		t.Fatalf("got %s: %v\nwant %s: %s", connectors.Classify(err), err, class, text)
	}

	return err
}
