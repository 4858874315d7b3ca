//go:build servers

package objectstore

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestTypedObjectsHaveSnappyUnlessCompressionIsSet(t *testing.T) {
	for keys, want := range map[string]string{"": "", "compression: none,": "none", "compression: zstd,": "zstd"} {
		spec, _, err := decodeTestRoute("input: {file: {path: in}}\noutput: {object_store: {" + keys + " format: parquet, url: 's3://b/p'}}")
		check(t, err)
		if options := spec.Output.Config.(*Config).partOptions(); options.Format.Compression != want || options.Extension() != "parquet" {
			t.Errorf("%s %+v", keys, options)
		}
	}
}

func TestAnOutputNamedLikeATypedFileKeepsTheDefaultFormat(t *testing.T) {
	for keys, warning := range map[string]string{
		"url: 's3://b/a.parquet'":                 "format: parquet",
		"url: 's3://b/a.avro/?region=x'":          "format: avro",
		"url: 's3://b/a.parquet', format: normal": "",
		"url: 's3://b/parquet'":                   "",
	} {
		spec, _, err := decodeTestRoute("input: {file: {path: in}}\noutput: {object_store: {" + keys + "}}")
		check(t, err)

		config := spec.Output.Config.(*Config)
		extension, remarks := config.partOptions().Extension(), strings.Join(config.Remarks(route.Output), "")
		if extension != "jsonl" || !strings.Contains(remarks, warning) || (remarks == "") != (warning == "") {
			t.Errorf("%s: writes %s, and warns %q", keys, extension, remarks)
		}
	}
}

// writeOneBatch writes to an output with name_by: write_time.
func writeOneBatch(t *testing.T, url, keys string, payloads ...string) error {
	t.Helper()
	spec, _, err := decodeTestRoute(fmt.Sprintf("input: {file: {path: in}}\noutput: {object_store: {%s name_by: write_time, url: %q}}", keys, url))
	check(t, err)
	output, err := Type().NewSink(spec.Output.Config, connectors.Site{Spec: spec})
	check(t, err)
	defer output.Close()

	writer, err := output.(*sink).openWriter(t.Context(), connectors.Claim{Spec: spec, Gate: func() error { return nil }})
	check(t, err)
	defer writer.Close()

	batch := message.NewBatch()
	for i, payload := range payloads {
		batch.Append([]byte(payload), int64(i), 0)
	}

	return writer.(connectors.PlainWriter).Write(t.Context(), batch, 0, batch.Len())
}

func TestTypedObjectsAreWrittenAndResumed(t *testing.T) {
	server := harness.StartS3(t, harness.S3Version)
	want := append(strings.Fields(numberedLines(`{"n":%d}`, 0, 5000)), `{"n":1,"late":true}`)
	for _, keys := range []string{"format: parquet,", "format: avro, compression: gzip,", "format: parquet, encryption: {key: '" + testKey + "'},"} {
		bucket := newTestBucket(t, server)
		err := writeOneBatch(t, server.URL(bucket.name+"/lake"), keys, slices.Insert(slices.Clone(want), 7, "text")...)
		if refused, ok := errors.AsType[*connectors.RowsError](err); !ok || len(refused.Rows) != 1 || refused.Rows[0].Index != 7 {
			t.Fatalf("%s %v", keys, err)
		}

		bucket.put("lake/_SUCCESS", `{"committer":"magic"}`)
		r := newInputRig(t, bucket.input("lake", keys), "batch_size: 100")
		_, err = r.readBatch()
		check(t, err)
		r.endRun()
		r.expect(strings.Join(want[100:], " "))
	}
}

func TestTypedObjectIsReadInRanges(t *testing.T) {
	server := harness.StartS3(t, harness.S3Version)
	bucket, want := server.NewBucket(t), make([]string, 40_000)
	for i := range want {
		want[i] = `{"a":"` + rand.Text() + `"}`
	}

	check(t, writeOneBatch(t, server.URL(bucket+"/lake"), "format: parquet,", want...))

	var requests atomic.Int32
	endpoint := server.Front(t, func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if strings.HasSuffix(r.URL.Path, ".parquet") {
			if span := r.Header.Get("Range"); !regexp.MustCompile(`^bytes=\d+-\d+$`).MatchString(span) {
				t.Errorf("a request has the range %q", span)
			}

			if requests.Add(1) == 2 {
				refuse(w, r, http.StatusForbidden, "AccessDenied")
				return
			}
		}

		store.ServeHTTP(w, r)
	})

	// A failed request is not a damaged object, which would be skipped.
	r := newInputRig(t, fmt.Sprintf("object_store: {on_decode_error: skip, url: %q}", harness.S3URL(endpoint, bucket+"/lake/**/*.parquet")))
	r.expectError(connectors.ClassRetryable, "AccessDenied")
	r.expect(strings.Join(want, " "))
	if requests.Load() > 6 {
		t.Errorf("%d requests", requests.Load())
	}
}
