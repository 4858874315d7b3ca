//go:build servers

package objectstore

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// setsRig writes records such as a1 and b2 into the folders of their letters.
type setsRig struct {
	*partsRig
	refusesB   atomic.Bool
	uploads    atomic.Int64 // of receipts
	uploadsOfA atomic.Int64
}

func newSetsRig(t *testing.T, server *harness.S3Server, keys string, isChanging bool) *setsRig {
	r := &setsRig{partsRig: newPartsRig(t, server, "folders: [f], "+keys)}
	if !isChanging {
		r.input = route.SourceCapabilities{Resume: route.ResumeAtPosition, StableIdentity: true, NumberedPosition: true, Locality: route.Shared}
	}

	hasA := make(chan struct{})
	noteA := sync.OnceFunc(func() { close(hasA) })
	r.url = harness.S3URL(server.Front(t, func(w http.ResponseWriter, request *http.Request, store http.Handler) {
		puts := func(part string) bool {
			return request.Method == http.MethodPut && strings.Contains(request.URL.Path, part)
		}
		if puts("f=b") && r.refusesB.Load() {
			<-hasA
			w.WriteHeader(http.StatusForbidden)
			return
		}

		if puts(".receipt") {
			r.uploads.Add(1)
		}

		if puts("f=a") {
			r.uploadsOfA.Add(1)
		}

		if store.ServeHTTP(w, request); puts("f=a") {
			noteA()
		}
	}), r.bucket+"/some/where")
	return r
}

func batchInFolders(records string) *message.Batch {
	batch := message.NewBatch()
	for n, record := range strings.Fields(records) {
		batch.Append(fmt.Appendf(nil, `{"f":%q,"n":%s}`, record[:1], record[1:]), int64(n), int64(n)+1)
	}

	return batch
}

func (r *setsRig) stageAll(writer connectors.PartWriter, records string) {
	r.Helper()
	batch := batchInFolders(records)
	r.must(writer.Stage(r.Context(), batch, 0, batch.Len()))
}

var setRange = connectors.Range{Last: 9}

func (r *setsRig) seal(writer connectors.PartWriter, records, name string) checkpoint.Intent {
	r.Helper()
	r.stageAll(writer, records)
	in, err := writer.Seal(r.Context(), message.Position{}, message.Position{Sort: message.SortKey(setRange.Last + 1)}, name)
	r.must(err)
	return in
}

// publishHalf leaves a receipt, and one of its two parts.
func (r *setsRig) publishHalf(writer connectors.PartWriter) checkpoint.Intent {
	r.Helper()
	in := r.seal(writer, "a1 b2 a3", "")
	r.refusesB.Store(true)
	if err := writer.Publish(r.Context(), in); err == nil {
		r.Fatal("the store has refused a part, but the set is published")
	}

	r.refusesB.Store(false)
	r.expectCount(1)
	return in
}

func (r *setsRig) expectCount(want int) {
	r.Helper()
	if stored := storedObjects(r.T, r.server, r.bucket); len(stored) != want {
		r.Errorf("the parts are %q, want %d", slices.Sorted(maps.Keys(stored)), want)
	}
}

func (r *setsRig) expectParts(want string) {
	r.Helper()
	var parts []string
	for name, text := range storedObjects(r.T, r.server, r.bucket) {
		text = strings.NewReplacer(`{"f":"`, "", `","n":`, "", "}\n", "").Replace(text)
		if parts = append(parts, text); text == "" || path.Dir(name) != "f="+text[:1] {
			r.Errorf("%s has %q", name, text)
		}
	}

	if slices.Sort(parts); strings.Join(parts, " ") != want {
		r.Errorf("the parts are %q, want %q", parts, want)
	}
}

func (r *setsRig) expectRepeat(writer connectors.PartWriter, want bool) {
	r.Helper()
	r.stageAll(writer, "a1 b2 a3")
	if got, err := writer.(connectors.PartMatcher).Repeats(r.Context(), setRange); err != nil || got != want {
		r.Fatalf("repeat: %t, %v", got, err)
	}
}

func TestSetsOfParts(t *testing.T) {
	t.Parallel()
	server := harness.StartS3(t, harness.S3Version)
	for _, nameBy := range []string{"name_by: auto", "name_by: source_position"} {
		t.Run("a log is read again for the missing parts, "+nameBy, func(t *testing.T) {
			r := newSetsRig(t, server, nameBy, false)
			zombie := r.open("a")
			in := r.publishHalf(zombie)
			owner := r.succeed("a", in, connectors.PromiseOpen)
			if isRevoked, err := owner.Revoke(t.Context(), in); isRevoked || err != nil {
				t.Fatalf("half of the set is visible, but revoked is %t, %v", isRevoked, err)
			}

			if other := r.seal(owner, "a1 b2 a4", in.Name); other.Digest == in.Digest || owner.Publish(t.Context(), in) == nil {
				t.Fatal("other records keep the promise")
			}

			r.seal(owner, "a1 b2 a3", in.Name)
			r.must(errors.Join(owner.Publish(t.Context(), in), zombie.Publish(t.Context(), in)))
			r.succeed("a", in, connectors.PromiseKept)
			r.expectParts("a1a3 b2")
			if n := r.uploadsOfA.Load(); n != 1 {
				t.Errorf("a part was uploaded %d times", n)
			}
		})

		t.Run("the missing parts of a table come from the receipt, "+nameBy, func(t *testing.T) {
			r := newSetsRig(t, server, nameBy, true)
			in := r.publishHalf(r.open("a"))
			r.succeed("a", in, connectors.PromiseKept)
			r.succeed("a", in, connectors.PromiseKept)
			r.expectParts("a1a3 b2")
			if n := r.uploads.Load(); n != 2 {
				t.Errorf("the receipt was written %d times, want once with its copies and once without", n)
			}
		})

		t.Run("an old owner creates no part of a revoked set, "+nameBy, func(t *testing.T) {
			r := newSetsRig(t, server, nameBy, true)
			zombie := r.open("a")
			in := r.seal(zombie, "a1 b2", "")
			r.succeed("a", in, connectors.PromiseRevoked)
			owner := r.open("a")
			r.must(owner.Publish(t.Context(), r.seal(owner, "a1 c2", "")))
			if err := zombie.Publish(t.Context(), in); err == nil {
				t.Error("the old owner takes the empty receipt for its own")
			}

			r.expectParts("a1 c2")
		})
	}

	t.Run("only one version of a set that varies appears", func(t *testing.T) {
		r := newSetsRig(t, server, "", false)
		zombie := r.open("a")
		zombie.(connectors.PartSetWriter).Begin(nil, true)
		in := r.seal(zombie, "a1 b2 a3", "")
		owner := r.succeed("a", in, connectors.PromiseOpen)
		owner.(connectors.PartSetWriter).Begin(nil, true)
		r.seal(owner, "c1 c2 b3", in.Name)
		r.publishHalf(zombie)
		r.must(owner.Publish(t.Context(), in))
		r.expectParts("a1a3 b2")
	})

	t.Run("a replay restores only deleted parts", func(t *testing.T) {
		r := newSetsRig(t, server, "", false)
		first := r.open("a")
		r.must(first.Publish(t.Context(), r.seal(first, "a1 b2 a3", "")))
		r.expectRepeat(r.open("b"), true)
		for name := range storedObjects(t, server, r.bucket) {
			if strings.HasPrefix(name, "f=b") {
				_, err := server.Client(t, r.bucket).API.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: &r.bucket, Key: aws.String("some/where/" + name)})
				r.must(err)
			}
		}

		replay := r.open("c")
		r.expectRepeat(replay, false)
		r.must(replay.Publish(t.Context(), r.seal(replay, "", "")))
		r.expectParts("a1a3 b2")
	})

	t.Run("existing_parts doesn't skip half a set", func(t *testing.T) {
		r := newSetsRig(t, server, "name_by: source_position", false)
		r.publishHalf(r.open("a"))
		if _, err := r.tryOpen("a"); connectors.Classify(err) != connectors.ClassRegressed {
			t.Errorf("a record that doesn't know the set: %v", err)
		}

		r.routeKeys = "existing_parts: skip"
		heir := r.open("b")
		if covered := heir.Covered(); len(covered) > 0 {
			t.Fatalf("%v is covered", covered)
		}

		r.expectRepeat(heir, false)
		r.must(heir.Publish(t.Context(), r.seal(heir, "", "")))
		r.expectParts("a1a3 b2")
		if covered := r.open("c").Covered(); !slices.Equal(covered, []connectors.Range{setRange}) {
			t.Errorf("%v is covered", covered)
		}
	})

	t.Run("a replay with a new key restores only missing parts", func(t *testing.T) {
		r := newSetsRig(t, server, "encryption: {key_id: old, key: '"+testKey+"'}", false)
		r.publishHalf(r.open("a"))
		r.keys = "folders: [f], encryption: {key: '" + strings.Repeat("B", 42) + "A=', decrypt_keys: {old: '" + testKey + "'}}"
		replay := r.open("b")
		r.expectRepeat(replay, false)
		r.must(replay.Publish(t.Context(), r.seal(replay, "", "")))
		r.expectCount(2)
	})

	t.Run("a replay warns if it divides half a set differently", func(t *testing.T) {
		r := newSetsRig(t, server, "", false)
		r.publishHalf(r.open("a"))
		r.keys += "max_open_parts: 1"
		replay := r.open("b")
		r.expectRepeat(replay, false)
		if r.seal(replay, "", ""); !strings.Contains(r.log.String(), "the new records are written too") {
			t.Errorf("the log is %q", &r.log)
		}
	})

	t.Run("plain text doesn't complete an encrypted set", func(t *testing.T) {
		r := newSetsRig(t, server, "encryption: {key: '"+testKey+"'}", false)
		in := r.publishHalf(r.open("a"))
		r.keys = "folders: [f]"
		owner := r.succeed("a", in, connectors.PromiseOpen)
		r.seal(owner, "a1 b2 a3", in.Name)
		expectClass(t, owner.Publish(t.Context(), in), connectors.ClassPermanent, "was promised with encryption")
		r.expectCount(1)
	})

	t.Run("other formats and folders in the prefix have their own receipts", func(t *testing.T) {
		r := newSetsRig(t, server, "", false)
		lines := r.open("a")
		r.format = "parquet"
		byLetter := r.open("b")
		r.keys = "folders: [n]"
		for _, writer := range []connectors.PartWriter{lines, byLetter, r.open("c")} {
			r.must(writer.Publish(t.Context(), r.seal(writer, "a1", "")))
		}

		r.expectCount(3)
	})

	t.Run("an owner doesn't skip the records of a guest", func(t *testing.T) {
		r := newSetsRig(t, server, "", false)
		r.format, r.keys = "parquet", "date_partition: false"
		guest := r.open("a")
		r.must(guest.Publish(t.Context(), r.seal(guest, "a1", "")))
		r.format, r.keys, r.routeKeys = "raw", "name_by: source_position", "existing_parts: skip"
		if covered := r.open("b").Covered(); len(covered) > 0 {
			t.Errorf("%v is covered", covered)
		}
	})

	t.Run("the next run aborts the unfinished upload of a part", func(t *testing.T) {
		r := newSetsRig(t, server, "", true)
		dead := r.openChunked(func(w http.ResponseWriter, request *http.Request, store http.Handler) {
			if strings.Contains(request.URL.Path, "f=a") && request.URL.Query().Has("uploadId") {
				refuse(w, request, http.StatusForbidden, "AccessDenied")
			} else {
				store.ServeHTTP(w, request)
			}
		})
		in := r.seal(dead, "a"+strings.Repeat("1", len(largeRow)), "")
		expectClass(t, dead.Publish(t.Context(), in), connectors.ClassConnection, "AccessDenied")
		r.expectUploads(1)

		r.through(forward)
		r.succeed("a", in, connectors.PromiseKept)
		r.expectUploads(0)
	})

	t.Run("one folder too many ends the open parts", func(t *testing.T) {
		r := newSetsRig(t, server, "max_open_parts: 2", false)
		owner := r.open("a")
		r.must(owner.Publish(t.Context(), r.seal(owner, "a1 b2 a3 c4 a5 b6 a7", "")))
		r.expectParts("a1a3 a5a7 b2 b6 c4")
		if !strings.Contains(r.log.String(), "raise max_open_parts") {
			t.Errorf("the log is %q", &r.log)
		}
	})

	t.Run("write_time makes an object for each folder", func(t *testing.T) {
		r := newSetsRig(t, server, "name_by: write_time", false)
		writer, err := r.tryOpen("a")
		r.must(err)
		defer writer.Close()

		batch := batchInFolders("c0 a1 b2 a3 a4")
		batch.SetPayload(3, []byte(`{"f":[]}`))
		err = writer.(connectors.PlainWriter).Write(t.Context(), batch, 1, 5)
		if rows, ok := errors.AsType[*connectors.RowsError](err); !ok || len(rows.Rows) != 1 || rows.Rows[0].Index != 3 {
			t.Errorf("got %v, want message 3 refused", err)
		}

		r.expectParts("a1a4 b2")
	})
}
