//go:build servers

package objectstore

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/connectors/internal/backup"
	"github.com/mqbridge/mqb/internal/kafka/copycheck"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// backupRig writes a backup of the topic t into a folder.
type backupRig struct {
	*testing.T
	dir  string
	spec *route.Spec
	sink connectors.Sink
	// These describe the topic of the next part.
	identity, settings string
	partition          int
	promised           []checkpoint.Intent
	epoch              uint64
	log                strings.Builder
}

func newBackupRig(t *testing.T, keys string) *backupRig {
	r := &backupRig{T: t, dir: filepath.Join(t.TempDir(), "v1.2"), identity: "kafka:cluster/first"}
	topic := connectors.Type{
		EndpointType: route.EndpointType{
			Name: "topic", NewConfig: func() any { return new(struct{}) },
			Source: func(any) route.SourceCapabilities {
				return route.SourceCapabilities{Resume: route.ResumeAtPosition, StableIdentity: true, NumberedPosition: true, Faithful: true, Locality: route.Shared}
			},
		},
		NewSource: func(any, connectors.Site) (connectors.Source, error) { panic("the test makes the records") },
	}

	text := fmt.Sprintf("{faithful_copy: true, input: {topic: {}}, output: {object_store: {url: 'file://%s', %s}}}", r.dir, keys)
	r.spec = must(route.DecodeRoute("r", text, connectors.NewRegistry([]connectors.Type{Type(), topic}, nil)))
	r.sink = must(Type().NewSink(r.spec.Output.Config, connectors.Site{Spec: r.spec}))
	t.Cleanup(func() { check(t, r.sink.Close()) })
	return r
}

func positionAt(offset int64) message.Position {
	return message.Position{Sort: message.SortKey(offset)}
}

// stage begins a run with the records first to last. The time of each is its offset.
func (r *backupRig) stage(first, last int64) connectors.PartWriter {
	r.epoch++
	partition := connectors.Partition{ID: fmt.Sprint("t-", r.partition), PartSource: "t", PartNumber: r.partition}
	writer := must(must(r.sink.Prepare(r.Context(), partition)).Open(r.Context(), connectors.Claim{
		Route: "r", RouteUID: "u", Series: "s", Leg: connectors.LegOut, Partition: partition, Epoch: r.epoch, Spec: r.spec, Log: slog.New(slog.NewTextHandler(&r.log, nil)),
		Record: checkpoint.Record{Position: positionAt(first), Source: r.identity, Intents: r.promised}, Gate: func() error { return nil },
	})).(connectors.PartWriter)
	r.Cleanup(func() { _ = writer.Close() })

	batch := message.NewBatch()
	for offset := first; offset <= last; offset++ {
		batch.Append(fmt.Appendf(nil, "value %d", offset), offset, offset+1)
		batch.AddText(backup.KafkaTopic, "t")
		faithful.AddNumber(batch, faithful.Timestamp, offset)
		batch.AddText(backup.KafkaPartition, fmt.Sprint(r.partition, "/2"))
		if r.settings != "" {
			batch.AddText(backup.KafkaSettings, r.settings)
		}
	}

	check(r.T, writer.Stage(r.Context(), batch, 0, batch.Len()))
	return writer
}

// write creates a part, and returns its path.
func (r *backupRig) write(first, last int64) string {
	before, writer := r.files(), r.stage(first, last)
	check(r.T, writer.Publish(r.Context(), must(writer.Seal(r.Context(), positionAt(first), positionAt(last+1), ""))))
	return slices.DeleteFunc(r.files(), func(name string) bool { return slices.Contains(before, name) || strings.Contains(name, "_mqb") })[0]
}

func (r *backupRig) files() (names []string) {
	_ = filepath.WalkDir(r.dir, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			names = append(names, name)
		}

		return nil
	})

	return names
}

func (r *backupRig) list() copycheck.Listing {
	return must(r.sink.(copycheck.Side).Topics(r.Context(), nil))
}

// readToEnd returns the offsets and the findings of a cursor.
func readToEnd(t *testing.T, cursor copycheck.Cursor) (offsets []int64, findings []copycheck.Finding) {
	t.Helper()
	for {
		records, err := cursor.Next(t.Context(), nil)
		for _, record := range records {
			offsets = append(offsets, record.Offset)
		}

		if finding, ok := errors.AsType[copycheck.Finding](err); ok {
			findings = append(findings, finding)
		} else if check(t, err); len(records) == 0 {
			return offsets, findings
		}
	}
}

// findings checks all logs.
func (r *backupRig) findings() []copycheck.Finding {
	listing := r.list()
	for _, topic := range listing.Topics {
		for _, log := range topic.Logs {
			cursor := log.Open(0, &copycheck.Digester{})
			_, found := readToEnd(r.T, cursor)
			listing.Findings = append(listing.Findings, found...)
			cursor.Close()
		}
	}

	return listing.Findings
}

func TestACheckFollowsARunningBackupAndWritesNothing(t *testing.T) {
	t.Parallel()
	for _, keys := range []string{"", "compression: zstd, name_by: source_position", `compression: gzip, folders: ["metadata:mqb.src.topic"]`} {
		r := newBackupRig(t, keys)
		if listing := r.list(); len(listing.Topics) > 0 || !listing.IsBackup {
			t.Errorf("%s: an empty backup has %+v", keys, listing)
		}

		if _, err := os.Stat(r.dir); err == nil {
			t.Errorf("%s: the check has created the folder", keys)
		}

		r.write(5, 6)
		second := r.write(7, 3000)
		log := r.list().Topics["t"].Logs[0]
		if start, end := log.Bounds(); start != 5 || end != 3001 || log.Locate(copycheck.Record{Offset: 8}) != "line 2 of file://"+second {
			t.Errorf("%s: %d to %d, %s", keys, start, end, log.Locate(copycheck.Record{Offset: 8}))
		}

		cursor := log.Open(9, &copycheck.Digester{})
		if offsets, findings := readToEnd(t, cursor); len(offsets) != 2994 || offsets[0] != 7 || len(findings) > 0 {
			t.Errorf("%s: %d records, %v", keys, len(offsets), findings)
		}

		r.write(3001, 3002)
		if offsets, _ := readToEnd(t, cursor); !slices.Equal(offsets, []int64{3001, 3002}) {
			t.Errorf("%s: later it reads %v", keys, offsets)
		}

		cursor.Close()
	}
}

func TestAPartWithoutRecordsIsEmptyAndFillsItsRange(t *testing.T) {
	t.Parallel()
	for _, keys := range []string{"", "compression: gzip", "compression: zstd", "compression: lz4", "compression: zstd, encryption: {key: " + strings.Repeat("A", 43) + "=}"} {
		r := newBackupRig(t, keys)
		r.write(0, 9)
		writer := r.stage(10, 9)
		check(t, writer.Publish(t.Context(), must(writer.Seal(t.Context(), positionAt(10), positionAt(12), ""))))
		r.write(12, 19)

		if findings := r.findings(); len(findings) != 1 || findings[0].Kind != copycheck.KindSkipped {
			t.Errorf("%s: %+v", keys, findings)
		}
	}
}

func TestACheckNamesBadParts(t *testing.T) {
	t.Parallel()
	edit := func(change func([]byte) []byte) func(string) {
		return func(part string) { check(t, os.WriteFile(part, change(must(os.ReadFile(part))), 0o600)) }
	}
	copyTo := func(name string) func(string) {
		return func(part string) {
			check(t, os.WriteFile(filepath.Join(filepath.Dir(part), name), must(os.ReadFile(part)), 0o600))
		}
	}
	remove, halve := func(part string) { check(t, os.Remove(part)) }, edit(func(b []byte) []byte { return b[:len(b)/2-3] })

	for name, test := range map[string]struct {
		keys string
		harm func(part string)
		want copycheck.Kind
	}{
		"deleted":            {"", remove, copycheck.KindMissingPart},
		"deleted from a set": {`folders: ["metadata:mqb.src.topic"]`, remove, copycheck.KindMissingPart},
		"cut off":            {"", halve, copycheck.KindDamagedPart},
		"cut off in zstd":    {"compression: zstd", halve, copycheck.KindDamagedPart},
		"emptied":            {"", edit(func([]byte) []byte { return nil }), copycheck.KindDamagedPart},
		"without a line":     {"", edit(func(b []byte) []byte { return b[bytes.IndexByte(b, '\n')+1:] }), copycheck.KindDamagedPart},
		"changed":            {"", edit(func(b []byte) []byte { return bytes.Replace(b, []byte("value"), []byte("VALUE"), 1) }), copycheck.KindDamagedPart},
		"overlapped":         {"", copyTo(partOf("t-0000000000", 15, 24)), copycheck.KindForeignPart},
		"misnamed":           {"", copyTo(partOf("t-0000000001", 10, 19)), copycheck.KindForeignPart},
		"stray":              {"", copyTo("notes.jsonl"), copycheck.KindForeignPart},
	} {
		r := newBackupRig(t, test.keys)
		r.write(0, 9)
		part := r.write(10, 19)
		r.write(20, 29)
		test.harm(part)

		isSkipped := func(f copycheck.Finding) bool { return f.Kind == copycheck.KindSkipped }
		findings := slices.DeleteFunc(r.findings(), isSkipped)
		if len(findings) == 0 || slices.ContainsFunc(findings, func(f copycheck.Finding) bool { return f.Kind != test.want }) {
			t.Errorf("%s: %+v", name, findings)
			continue
		}

		if _, filler, ok := strings.Cut(findings[0].Advice, "empty object named "); ok && test.want != copycheck.KindForeignPart {
			_ = os.Remove(part)
			check(t, os.WriteFile(filepath.Join(r.dir, strings.Fields(filler)[0]), nil, 0o600))
			if findings = r.findings(); len(findings) != 1 || !isSkipped(findings[0]) {
				t.Errorf("%s: after the advice, %+v", name, findings)
			}
		}
	}
}

func TestACheckRefusesWhatIsNoKafkaBackup(t *testing.T) {
	r := newRestoreRig(t)
	for _, want := range []string{"no object there is a part", "another kind of broker"} {
		if _, err := r.inner.Topics(t.Context(), nil); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}

		r.write(partOf("stream-0000000000", 0, 0), 1)
	}
}
