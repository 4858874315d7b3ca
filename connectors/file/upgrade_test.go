package file

import (
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file/internal/filesink"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// previewClaim is that of a run of commit a7d185f, which promised a part with this content and was killed.
func previewClaim(content string, end records.Position) connectors.Claim {
	claim := ordersClaim(2)
	claim.RouteUID, claim.Series, claim.Partition.ID = "n3qowzgh2c6d6izw", "re2qj624ju3uyvim", "local/in.txt"
	claim.Record.Intents = []checkpoint.Intent{{
		End: end.Encode(), Last: end.Record - 1, Name: "promised", Records: end.Record,
		Digest: fmt.Sprintf("crc32c:%08x", crc32.Checksum([]byte(content), crc32.MakeTable(crc32.Castagnoli))),
	}}
	return claim
}

// keepsPromise stages the records again, and reports whether the part has the promised digest.
func keepsPromise(t *testing.T, cfg Config, claim connectors.Claim, records *message.Batch) bool {
	t.Helper()
	cfg.Path, cfg.NameBy, cfg.CSV.Header = t.TempDir(), "source_position", true
	sink, err := filesink.New(&cfg, connectors.Site{Spec: claim.Spec})
	must(t, err)
	prepared, err := sink.Prepare(t.Context(), claim.Partition)
	must(t, err)
	opened, err := prepared.Open(t.Context(), claim)
	must(t, err)
	defer opened.Close()

	w, promise := opened.(connectors.PartWriter), claim.Record.Intents[0]
	for i := range records.Len() {
		must(t, w.Stage(t.Context(), records, i, i+1))
	}

	sealed, err := w.Seal(t.Context(), promise.From, promise.End, promise.Name)
	must(t, err)
	return sealed.Digest == promise.Digest
}

func TestPartThatAnEarlyBuildPromisedIsFinishedUnlessTheInputChanged(t *testing.T) {
	t.Parallel()
	const first, second = `{"message_id":"e26ac533-1510-1800-0000-000000000000",`, `{"message_id":"e26ac533-1510-1800-0000-000000000001",`
	const object = `{"id":0,"z":null,"a":{"b": [1, 2.50]}}`
	for name, c := range map[string]struct {
		cfg                    Config
		first, second, content string
	}{
		"normal":  {Config{}, "a", "\xff", first + `"payload":"a"}` + "\n" + second + `"payload_base64":"/w==","metadata":{"k":"v"}}` + "\n"},
		"text":    {Config{Format: "text"}, "a", "\xff", first + `"payload":"a"}` + "\n" + second + `"payload_base64":"/w==","metadata":{"k":"v"}}` + "\n"},
		"json":    {Config{Format: "json", Compression: "gzip"}, "[1]", "2", first + `"payload":[1]}` + "\n" + second + `"payload":2,"metadata":{"k":"v"}}` + "\n"},
		"no json": {Config{Format: "json"}, "line 0", "x y", first + `"payload_base64":"bGluZSAw"}` + "\n" + second + `"payload_base64":"eCB5","metadata":{"k":"v"}}` + "\n"},
		"raw":     {Config{Format: "raw"}, "a", "b", "a\nb\n"},
		"csv":     {Config{Format: "csv"}, object, object, "id,z,a\n" + strings.Repeat(`0,,"{""b"":[1,2.50]}"`+"\n", 2)},
		"flatten": {Config{Format: "csv", CSV: CSVConfig{Nested: "flatten"}}, object, object, "id,z,a.b\n" + strings.Repeat(`0,,"[1,2.50]"`+"\n", 2)},
	} {
		claim := previewClaim(c.content, records.Position{Offset: 9, Record: 2})
		for payload, want := range map[string]bool{c.first: true, `{"id":7,"z":1,"a":{"b":2}}`: false} {
			records := batchOf(payload, c.second)
			records.AddMeta("k", []byte("v"))
			if got := keepsPromise(t, c.cfg, claim, records); got != want {
				t.Errorf("%s with %s: keeps the promise: %v", name, payload, got)
			}
		}
	}
}

// A transform of an early build wrote its columns in another order.
func TestOnlyAnEarlyPromiseMayGetOtherResultsOfMiddlewares(t *testing.T) {
	t.Parallel()
	for end, want := range map[records.Position]bool{{Offset: 9, Record: 1}: true, {Offset: 9, Record: 1, File: "v1:1:2:3:4"}: false} {
		claim := previewClaim("id,c\n1,x\n", end)
		claim.Spec.Input.Middlewares = []route.Middleware{{Type: "transform"}}
		if got := keepsPromise(t, Config{Format: "csv"}, claim, batchOf(`{"c":"x","id":1}`)); got != want {
			t.Errorf("%+v: keeps the promise: %v", end, got)
		}
	}
}

func TestOutputOfANewerReleaseIsRefusedAndLeftAlone(t *testing.T) {
	t.Parallel()
	const newer = `{"v":2,"route_uid":["of another type"]}`
	claim := ordersClaim(1)
	claim.Spec.ExistingParts = "skip"
	dir := t.TempDir()
	appended := Config{Path: filepath.Join(dir, "out"), Format: "raw"}
	files := map[string]string{filepath.Join(dir, "_mqb-manifest.json"): newer, filesink.ManifestPath(appended.Path): newer, appended.Path: "a\n"}
	for path, content := range files {
		must(t, os.WriteFile(path, []byte(content), 0o600))
	}

	_, ofParts := tryWriter(t, dir, "raw", claim)
	_, ofManifest := appendTo(t, appended, claim)
	_, ofState := appendTo(t, appended, withState(claim, []byte(newer)))
	for what, err := range map[string]error{"the manifest _mqb-manifest.json": ofParts, "the manifest " + dir: ofManifest, "the state of " + dir: ofState} {
		if connectors.Classify(err) != connectors.ClassForeign || !strings.Contains(err.Error(), what) || !strings.Contains(err.Error(), "has format version 2") {
			t.Errorf("%s: %v", what, err)
		}
	}

	for path, content := range files {
		if got := contentOf(t, path); got != content {
			t.Errorf("%s is now %q", path, got)
		}
	}
}
