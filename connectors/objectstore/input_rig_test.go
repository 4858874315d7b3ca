//go:build servers

package objectstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/connectors/null"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func decodeTestRoute(text string) (*route.Spec, *connectors.Registry, error) {
	registry := connectors.NewRegistry([]connectors.Type{Type(), file.Type(), null.Type()}, middleware.Types())
	spec, err := route.DecodeRoute("r", text, registry)
	return spec, registry, err
}

// inputRig reads one partition of an input, run after run.
type inputRig struct {
	t         *testing.T
	spec      *route.Spec
	source    connectors.Source
	partition int
	epoch     uint64
	position  message.Position
	reader    connectors.Reader
	log       bytes.Buffer
	rejected  []connectors.BadRecord
	// onBatch sees each batch before it is released.
	onBatch func(*message.Batch)
}

// newInputRig takes an input, and further lines of the route.
func newInputRig(t *testing.T, input string, lines ...string) *inputRig {
	t.Helper()
	spec, registry, err := decodeTestRoute("input: {" + input + "}\noutput: {'null': {}}\n" + strings.Join(lines, "\n"))
	check(t, err)

	r := &inputRig{t: t, spec: spec}
	r.source, err = registry.Source(spec, connectors.Env{Node: "n1", Budget: message.NewBudget(message.DefaultBudget)})
	check(t, err)
	t.Cleanup(func() {
		r.endRun()
		check(t, r.source.Close())
	})

	return r
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (r *inputRig) endRun() {
	if r.reader != nil {
		check(r.t, r.reader.Close())
		r.reader = nil
	}
}

// readBatch starts a run if there is none. An error ends it, except for the end of the input.
func (r *inputRig) readBatch() (payloads []string, err error) {
	if r.reader == nil {
		partitions, err := r.source.Partitions(r.t.Context())
		check(r.t, err)

		r.epoch++
		claim := connectors.Claim{
			Epoch: r.epoch, Partition: partitions[r.partition], Spec: r.spec, Budget: message.NewBudget(message.DefaultBudget),
			Log: slog.New(slog.NewTextHandler(&r.log, nil)), Dropped: new(connectors.DroppedFields),
			Reject: func(_ context.Context, bad connectors.BadRecord) error {
				bad.Payload = bytes.Clone(bad.Payload)
				r.rejected = append(r.rejected, bad)
				return nil
			},
		}
		claim.Record.Position = r.position
		if r.reader, err = r.source.Open(r.t.Context(), claim); err != nil {
			return nil, err
		}
	}

	batch, err := r.reader.Read(r.t.Context())
	if err != nil {
		if !errors.Is(err, connectors.ErrEndOfInput) {
			r.endRun()
		}

		return nil, err
	}
	defer batch.Release()

	for i := range batch.Len() {
		payloads = append(payloads, string(batch.Payload(i)))
	}

	if r.position = batch.End; r.onBatch != nil {
		r.onBatch(batch)
	}

	return payloads, nil
}

// readAll reads to the end of the input, or to an error.
func (r *inputRig) readAll() (all []string, err error) {
	for {
		payloads, err := r.readBatch()
		if errors.Is(err, connectors.ErrEndOfInput) {
			return all, nil
		}

		if err != nil {
			return all, err
		}

		all = append(all, payloads...)
	}
}

// expect reads to the end, and compares the payloads with a list that has spaces between them.
func (r *inputRig) expect(want string) {
	r.t.Helper()
	if got, err := r.readAll(); err != nil || strings.Join(got, " ") != want {
		r.t.Fatalf("read %.300q, %v; want %.300q", strings.Join(got, " "), err, want)
	}
}

func (r *inputRig) expectError(class connectors.Class, text string) {
	r.t.Helper()
	if got, err := r.readAll(); connectors.Classify(err) != class || !strings.Contains(fmt.Sprint(err), text) {
		r.t.Fatalf("read %d records and %v; want an error of class %s with %q", len(got), err, class, text)
	}
}

func (r *inputRig) expectLog(text string) {
	r.t.Helper()
	if !strings.Contains(r.log.String(), text) {
		r.t.Errorf("the log lacks %q:\n%s", text, &r.log)
	}
}

// testBucket is a bucket on a real server.
type testBucket struct {
	t      *testing.T
	server *harness.S3Server
	name   string
	api    *s3.Client
}

func newTestBucket(t *testing.T, server *harness.S3Server) *testBucket {
	name := server.NewBucket(t)
	return &testBucket{t: t, server: server, name: name, api: server.Client(t, name).API}
}

func (b *testBucket) put(key, content string) {
	b.t.Helper()
	_, err := b.api.PutObject(b.t.Context(), &s3.PutObjectInput{Bucket: &b.name, Key: &key, Body: strings.NewReader(content)})
	check(b.t, err)
}

func (b *testBucket) remove(key string) {
	b.t.Helper()
	_, err := b.api.DeleteObject(b.t.Context(), &s3.DeleteObjectInput{Bucket: &b.name, Key: &key})
	check(b.t, err)
}

// input returns an input for a prefix. keys are further keys, each followed by a comma.
func (b *testBucket) input(prefix, keys string) string {
	return fmt.Sprintf("object_store: {%s polling_interval_ms: 1, url: %q}", keys, b.server.URL(b.name+"/"+prefix))
}

// numberedLines returns the lines from to from+n-1.
func numberedLines(format string, from, n int) string {
	var text strings.Builder
	for i := from; i < from+n; i++ {
		fmt.Fprintf(&text, format+"\n", i)
	}

	return text.String()
}
