//go:build servers

package registry_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

const (
	twinEvents = `[{"type":"record","name":"Paid","fields":[{"name":"id","type":"int"}]},{"type":"record","name":"Refunded","fields":[{"name":"id","type":"int"}]}]`

	paidEvent, refundedEvent = "\x00\x0e", "\x02\x0e"
)

func TestMessagesKeepTheBranchOfAnAvroUnion(t *testing.T) {
	server := harness.SchemaRegistry(t)
	key, value := server.Register(t, "orders-key", twinEvents), server.Register(t, "orders-value", twinEvents)
	records := []string{framed(key, paidEvent) + " => " + framed(value, refundedEvent), framed(key, refundedEvent) + " => " + framed(value, paidEvent)}

	step, decoded := registryStep(server, ""), `{"id":7} => {"id":7}`
	check(t, openStep(t, writingRoute, step), check(t, openStep(t, readingRoute, step), batchOf(records...), decoded, decoded), records...)

	step = fmt.Sprintf("{avro: {schema: %q}}", twinEvents)
	check(t, openStep(t, writingRoute, step), check(t, openStep(t, readingRoute, step), batchOf(refundedEvent), `{"id":7}`), refundedEvent)
}

//tier:soak
func TestFilesKeepTheBranchOfAnAvroUnion(t *testing.T) {
	w, marker := newWorkplace(t), "0123456789abcdef"
	header := "Obj\x01\x02\x16avro.schema" + string(binary.AppendVarint(nil, int64(len(twinEvents)))) + twinEvents + "\x00" + marker
	file := header + "\x04\x08" + refundedEvent + paidEvent + marker
	writeFile(t, w.dir, "in.avro", file)
	writeFile(t, w.dir, "out.avro", header)

	if w.run("copy", "in.avro", "out.avro", "--append"); w.read("out.avro") != file {
		t.Errorf("got %q", w.read("out.avro"))
	}

	out := w.run("copy", "in.avro", "out.jsonl")
	if w.read("out.jsonl") != strings.Repeat(`{"id":7}`+"\n", 2) || !strings.Contains(out, "${metadata:mqb.src.avro.branch}") {
		t.Errorf("got %q after %s", w.read("out.jsonl"), out)
	}
}
