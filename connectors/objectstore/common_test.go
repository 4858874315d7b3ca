//go:build servers

package objectstore

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/s3store"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// partsRig opens the writers of routes from a changing source into one prefix.
type partsRig struct {
	*testing.T
	server      *harness.S3Server
	bucket, url string
	// keys and routeKeys are more YAML for the output and the route.
	keys, routeKeys string
	// input and format are those of the next route.
	input  route.SourceCapabilities
	format string
	log    bytes.Buffer
	epoch  uint64
	// gate and silence are those of the next writer, if they are set.
	gate    func() error
	silence time.Duration
}

func (r *partsRig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *partsRig) tryOpen(routeUID string, promised ...checkpoint.Intent) (connectors.Writer, error) {
	table := connectors.Type{
		EndpointType: route.EndpointType{
			Name: "table", NewConfig: func() any { return new(struct{}) },
			Source: func(any) route.SourceCapabilities { return r.input },
		},
		NewSource: func(any, connectors.Site) (connectors.Source, error) { panic("the test makes the records") },
	}
	text := fmt.Sprintf("{input: {table: {}}, output: {object_store: {url: %q, format: %s, %s}}, %s}", r.url, r.format, r.keys, r.routeKeys)
	spec, err := route.DecodeRoute("r", text, connectors.NewRegistry([]connectors.Type{Type(), table}, nil))
	r.must(err)
	spec.Output.Config.(*Config).silence = r.silence
	sink, err := Type().NewSink(spec.Output.Config, connectors.Site{Spec: spec})
	r.must(err)
	r.Cleanup(func() { _ = sink.Close() })

	partition := connectors.Partition{ID: "t", PartSource: "t"}
	prepared, err := sink.Prepare(r.Context(), partition)
	if err != nil {
		return nil, err
	}

	gate := r.gate
	if gate == nil {
		gate = func() error { return nil }
	}

	r.epoch++
	return prepared.Open(r.Context(), connectors.Claim{
		Route: "r", RouteUID: routeUID, Series: "s", Leg: connectors.LegOut, Partition: partition, Epoch: r.epoch, Spec: spec,
		Record: checkpoint.Record{Intents: promised}, Gate: gate, Log: slog.New(slog.NewTextHandler(&r.log, nil)),
	})
}

func (r *partsRig) open(routeUID string, promised ...checkpoint.Intent) connectors.PartRevoker {
	r.Helper()
	writer, err := r.tryOpen(routeUID, promised...)
	r.must(err)
	r.Cleanup(func() { _ = writer.Close() })
	return writer.(connectors.PartRevoker)
}

func (r *partsRig) stage(writer connectors.PartWriter, row string) {
	r.Helper()
	batch := message.NewBatch()
	batch.Append([]byte(row), 0, 1)
	r.must(writer.Stage(r.Context(), batch, 0, 1))
}

// promise seals a part with record 0.
func (r *partsRig) promise(writer connectors.PartWriter, row string) checkpoint.Intent {
	r.Helper()
	r.stage(writer, row)
	in, err := writer.Seal(r.Context(), message.Position{}, message.Position{Sort: message.SortKey(1)}, "")
	r.must(err)
	return in
}

// succeed opens the next owner, which must find the promise in this state.
func (r *partsRig) succeed(routeUID string, in checkpoint.Intent, want connectors.PromiseState) connectors.PartRevoker {
	r.Helper()
	writer := r.open(routeUID, in)
	if state, err := writer.Resolve(r.Context(), in); err != nil || state != want {
		r.Fatalf("the promise is in state %d (%v), want %d", state, err, want)
	}

	return writer
}

// largeRow needs two chunks of the smallest size.
var largeRow = func() string {
	row := make([]byte, s3store.MinChunkBytes+1000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(row)
	return strings.ReplaceAll(string(row), "\n", " ")
}()

type handler = func(w http.ResponseWriter, r *http.Request, store http.Handler)

// through sends the requests of the next writers through a proxy.
func (r *partsRig) through(handle handler) {
	r.url = harness.S3URL(r.server.Front(r.T, handle), r.bucket+"/some/where")
}

func refuse(w http.ResponseWriter, r *http.Request, status int, code string) {
	_, _ = io.Copy(io.Discard, r.Body)
	http.Error(w, "<Error><Code>"+code+"</Code></Error>", status)
}
