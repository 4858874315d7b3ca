//go:build servers

package pairs

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/parquetread"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// lakeScale gives 500,000 records.
const lakeScale = 125

var (
	inSets = []strike{
		{action: freeze, point: "part.receipt-created"}, {action: kill, point: "part.set-grown"},
		{action: freeze, point: "part.before-link"}, {action: kill, point: "part.intent-committed"},
	}

	avroTopic = input{endpoint{"avro", "`kafka`", "Avro, with a schema change"}, fromAvro}
	toLake    = output{endpoint{"lake", "`object_store`, parts", "Parquet, in folders by day"}, intoLake, inSets}
	toFolders = output{endpoint{"folders", "`object_store`, parts", "Parquet, in folders by a field"}, intoFolders, inSets}
)

// The second version has a wider quantity, and a coupon.
const orderSchema = `{"type": "record", "name": "Order", "fields": [
	{"name": "id", "type": "long"},
	{"name": "happened", "type": {"type": "long", "logicalType": "timestamp-micros"}},
	{"name": "amount", "type": {"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": 2}},
	{"name": "buyer", "type": {"type": "record", "name": "Buyer", "fields": [
		{"name": "city", "type": "string"}, {"name": "tags", "type": {"type": "array", "items": "string"}}]}},
	{"name": "quantity", "type": %q}%s]}`

// lastOldOrder returns the id after which the schema changes. Two strikes come before it, and two after it.
func lastOldOrder() int {
	if *all {
		return (firstRecords + runningRecords) * lakeScale
	}

	return firstRecords
}

// appendOrder encodes what read_lake.py expects. Each seventh order is up to four days late.
func appendOrder(dst []byte, id int64, isNew bool) []byte {
	text := func(value string) { dst = append(binary.AppendVarint(dst, int64(len(value))), value...) }
	happened := time.Date(2026, 12, 25, 0, 0, int(id), int(id)*1000, time.UTC)
	if id%7 == 0 {
		happened = happened.AddDate(0, 0, -int(id%5))
	}

	dst = binary.AppendVarint(binary.AppendVarint(dst, id), happened.UnixMicro())
	text(string(binary.BigEndian.AppendUint32(nil, uint32(id))))
	text("Köln")
	dst = binary.AppendVarint(dst, 1)
	text(fmt.Sprint("t", id%3))
	dst = binary.AppendVarint(dst, 0)
	if !isNew {
		return binary.AppendVarint(dst, id)
	}

	dst = binary.AppendVarint(binary.AppendVarint(dst, id+1<<53), 1)
	text(fmt.Sprint("c", id))
	return dst
}

// fromAvro has one producer in ten that keeps the old schema.
func fromAvro(t *testing.T) source {
	broker, registry := harness.Kafka(t), harness.SchemaRegistry(t)
	topic := broker.Topic(t, 1)
	versions := map[bool]int{
		false: registry.Register(t, topic+"-value", fmt.Sprintf(orderSchema, "int", "")),
		true:  registry.Register(t, topic+"-value", fmt.Sprintf(orderSchema, "long", `, {"name": "coupon", "type": ["null", "string"], "default": null}`)),
	}

	return source{
		yaml:  fmt.Sprintf("kafka: {url: %q, topic: %s, group_id: %s}", broker.Addr, topic, newName()),
		steps: []string{fmt.Sprintf("{schema_registry: {url: %q}}", registry.URL)},
		scale: lakeScale, twoPhases: true, firstPhase: lastOldOrder(),
		add: func(ids []int) {
			records := make([]*kgo.Record, len(ids))
			for i, id := range ids {
				isNew := id > lastOldOrder() && id%10 != 0
				records[i] = &kgo.Record{Topic: topic, Value: appendOrder(harness.SchemaPrefix(versions[isNew]), int64(id), isNew)}
			}

			broker.Produce(t, records...)
		},
	}
}

func idsOfParquet(t *testing.T, object []byte) (ids []int) {
	reader, err := parquetread.Open(bytes.NewReader(object), int64(len(object)), typed.Place{}, parquetread.Options{})
	fleettest.Must(t, err)
	defer reader.Close()

	for {
		record, err := reader.Next(nil)
		if errors.Is(err, io.EOF) {
			return ids
		}

		fleettest.Must(t, err)
		ids = append(ids, idsWithoutFillers(t, record)...)
	}
}

// intoLake is read by DuckDB at the end, from a download of the bucket.
func intoLake(t *testing.T) sink {
	server, python := harness.S3(t), harness.FormatPeers(t)
	bucket := server.NewBucket(t)
	arrived := readPrefix(t, server, bucket, "out/day=", func(_ string, object []byte) []int { return idsOfParquet(t, object) })

	return sink{
		yaml: fmt.Sprintf("object_store: {url: %q, format: parquet, folders: [day(happened)]}", server.URL(bucket+"/out")), routeKeys: shortParts,
		count: func() int { return len(arrived()) },
		read: func() (ids []int) {
			dir := t.TempDir()
			readPrefix(t, server, bucket, "out/", func(key string, object []byte) []int {
				path := filepath.Join(dir, key)
				fleettest.Must(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, object, 0o644)))
				return nil
			})()

			out, err := exec.CommandContext(t.Context(), python, "testdata/read_lake.py", dir, strconv.Itoa(lastOldOrder())).CombinedOutput()
			if err != nil || json.Unmarshal(out, &ids) != nil {
				t.Fatalf("DuckDB: %v\n%.2000s", err, out)
			}

			return ids
		},
	}
}

// intoFolders is for a changing input.
func intoFolders(t *testing.T) sink {
	server := harness.S3(t)
	bucket := server.NewBucket(t)
	return sink{
		yaml: fmt.Sprintf("object_store: {url: %q, format: parquet, folders: [kind]}", server.URL(bucket+"/out")), routeKeys: shortParts,
		read: readPrefix(t, server, bucket, "out/kind=", func(_ string, object []byte) []int { return idsOfParquet(t, object) }),
	}
}
