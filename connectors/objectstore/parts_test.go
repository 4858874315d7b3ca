//go:build servers

package objectstore

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func newPartsRig(t *testing.T, server *harness.S3Server, keys string) *partsRig {
	bucket := server.NewBucket(t)
	return &partsRig{T: t, server: server, bucket: bucket, url: server.URL(bucket + "/some/where"), keys: keys,
		input: route.SourceCapabilities{Resume: route.ResumeAtPosition, Changing: true, Locality: route.Shared}, format: "raw"}
}

func (r *partsRig) expectRows(want string) {
	r.Helper()
	stored := storedObjects(r.T, r.server, r.bucket)
	if got := strings.Join(slices.Sorted(maps.Values(stored)), ""); got != want {
		r.Errorf("the objects are %q, want the rows %q", stored, want)
	}
}

func TestPromisesOfAChangingSource(t *testing.T) {
	t.Parallel()
	server := harness.StartS3(t, harness.S3Version)
	for _, nameBy := range []string{"name_by: auto", "name_by: source_position"} {
		t.Run("an old owner can't create a revoked part, "+nameBy, func(t *testing.T) {
			r := newPartsRig(t, server, nameBy)
			zombie := r.open("a")
			in := r.promise(zombie, "old")
			r.succeed("a", in, connectors.PromiseRevoked)
			r.succeed("a", in, connectors.PromiseRevoked) // the first successor has died

			// This owner knows the blocked name only from the listing.
			owner := r.open("a")
			r.must(owner.Publish(t.Context(), r.promise(owner, "new")))
			if err := zombie.Publish(t.Context(), in); err == nil {
				t.Error("the old owner takes the empty part for its own")
			}

			r.expectRows("new\n")
		})

		t.Run("a lost reply is not a conflict, "+nameBy, func(t *testing.T) {
			r := newPartsRig(t, server, nameBy)
			proxy := harness.NewProxy(t, strings.TrimPrefix(server.Endpoint, "http://"))
			r.url = harness.S3URL("http://"+proxy.Addr, r.bucket+"/some/where")
			owner := r.open("a")
			in := r.promise(owner, "row")
			lost := proxy.LoseReply(func(chunk []byte) bool { return bytes.HasPrefix(chunk, []byte("PUT ")) })
			if err := owner.Publish(t.Context(), in); err != nil || !wait.IsClosed(lost) {
				t.Fatalf("publish: %v, reply lost: %t", err, wait.IsClosed(lost))
			}

			r.succeed("a", in, connectors.PromiseKept)
			r.expectRows("row\n")
		})
	}

	t.Run("two routes promise the same name", func(t *testing.T) {
		r := newPartsRig(t, server, "date_partition: false")
		first, second := r.open("a"), r.open("b")
		won, lost := r.promise(first, "of a"), r.promise(second, "of b")
		r.must(first.Publish(t.Context(), won))
		if err := second.Publish(t.Context(), lost); err == nil || won.Name != lost.Name {
			t.Fatalf("%s was taken for %s of another route", won.Name, lost.Name)
		}

		second = r.succeed("b", lost, connectors.PromiseRevoked)
		r.must(second.Publish(t.Context(), r.promise(second, "of b")))
		r.expectRows("of a\nof b\n")
	})

	t.Run("the date is part of the promise", func(t *testing.T) {
		r := newPartsRig(t, server, "name_by: source_position, date_partition: true")
		owner := r.open("a")
		r.stage(owner, "row")
		const name = "2001/02/03/part-t-0000000000-00000000000000000000-00000000000000000000.bin"
		in, err := owner.Seal(t.Context(), message.Position{}, message.Position{Sort: message.SortKey(1)}, name)
		r.must(err)
		r.must(owner.Publish(t.Context(), in))
		if stored := storedObjects(t, server, r.bucket); stored[name] != "row\n" {
			t.Errorf("the objects are %q", stored)
		}

		if _, err := r.tryOpen("a"); connectors.Classify(err) != connectors.ClassRegressed {
			t.Errorf("a record that doesn't know the part of another day: %v", err)
		}
	})

	t.Run("a replay is recognized after a rotation", func(t *testing.T) {
		const oldKey, newKey = "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=", "CAgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAg="
		r := newPartsRig(t, server, "encryption: {key_id: old, key: "+oldKey+"}")
		owner := r.open("a")
		r.must(owner.Publish(t.Context(), r.promise(owner, "row")))

		for keys, want := range map[string]bool{"key: " + newKey: false, "key: " + newKey + ", decrypt_keys: {old: " + oldKey + "}": true} {
			r.keys = "encryption: {" + keys + "}"
			replay := r.open("b").(connectors.PartMatcher)
			r.stage(replay, "row")
			if isSame, err := replay.Repeats(t.Context(), connectors.Range{}); err != nil || isSame != want {
				t.Errorf("%s: same is %t (%v)", keys, isSame, err)
			}
		}
	})
}

func TestAutoBesideTheOwnerOfAPrefix(t *testing.T) {
	t.Parallel()
	server := harness.StartS3(t, harness.S3Version)
	newRig := func(t *testing.T, isDated bool) (r *partsRig, owner, auto func() connectors.PartRevoker) {
		r = newPartsRig(t, server, "")
		r.input = route.SourceCapabilities{Resume: route.ResumeAtPosition, StableIdentity: true, NumberedPosition: true, Locality: route.Shared}
		opener := func(nameBy string) func() connectors.PartRevoker {
			return func() connectors.PartRevoker {
				r.keys = fmt.Sprintf("name_by: %s, date_partition: %t", nameBy, isDated)
				return r.open(nameBy)
			}
		}

		return r, opener("source_position"), opener("auto")
	}

	for _, isDated := range []bool{false, true} {
		t.Run(fmt.Sprint("auto is ahead, dated ", isDated), func(t *testing.T) {
			r, owner, auto := newRig(t, isDated)
			first, second := owner(), auto()
			r.must(second.Publish(t.Context(), r.promise(second, "of auto")))
			owner() // its position is not behind its own parts
			r.must(first.Publish(t.Context(), r.promise(first, "of the owner")))
			r.expectRows("of auto\nof the owner\n")
		})
	}

	t.Run("auto starts first", func(t *testing.T) {
		r, owner, auto := newRig(t, false)
		first := auto()
		r.must(first.Publish(t.Context(), r.promise(first, "of auto")))
		second := owner()
		r.must(second.Publish(t.Context(), r.promise(second, "of the owner")))
		r.expectRows("of auto\nof the owner\n")
	})

	for _, isBlocked := range []bool{false, true} {
		t.Run(fmt.Sprint("the owner notices a taken name, blocked ", isBlocked), func(t *testing.T) {
			r, owner, auto := newRig(t, true)
			first, second := auto(), owner()
			lost := r.promise(second, "of the owner")
			r.stage(first, "of auto")
			won, err := first.Seal(t.Context(), lost.From, lost.End, lost.Name)
			r.must(err)
			if isBlocked {
				_, err = first.Revoke(t.Context(), won)
			} else {
				err = first.Publish(t.Context(), won)
			}

			r.must(err)
			if err := second.Publish(t.Context(), lost); err == nil {
				t.Error("the owner takes the part of another route for its own")
			}
		})
	}
}

func TestEmptyPartsAfterAChangeOfCompression(t *testing.T) {
	t.Parallel()
	server := harness.StartS3(t, harness.S3Version)
	const plain, packed = "name_by: source_position", "name_by: source_position, compression: gzip"
	t.Run("an empty part stays empty", func(t *testing.T) {
		r := newPartsRig(t, server, packed)
		in := r.promise(r.open("a"), "old")
		r.succeed("a", in, connectors.PromiseRevoked)
		for _, r.keys = range []string{plain, packed + ", encryption: {key: BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=}"} {
			r.succeed("a", in, connectors.PromiseRevoked)
			r.open("a")
		}
	})

	t.Run("it has the compression of its name", func(t *testing.T) {
		r := newPartsRig(t, server, plain)
		in := r.promise(r.open("a"), "old")
		r.keys = packed
		r.succeed("a", in, connectors.PromiseRevoked)
		r.expectRows("")
	})

	t.Run("a short part is not empty", func(t *testing.T) {
		r := newPartsRig(t, server, plain)
		owner := r.open("a")
		r.must(owner.Publish(t.Context(), r.promise(owner, "row")))
		r.keys = packed
		if _, err := r.tryOpen("a"); connectors.Classify(err) != connectors.ClassRegressed {
			t.Errorf("a record that doesn't know the part: %v", err)
		}
	})
}

func TestAReplayHasOtherGeneratedIDs(t *testing.T) {
	t.Parallel()
	server := harness.StartS3(t, harness.S3Version)
	for name, c := range map[string]struct {
		input  route.SourceCapabilities
		id     string
		isSame bool
	}{
		"generated":       {inputCapabilities(new(Config)), "%032x", true},
		"of a producer":   {inputCapabilities(new(Config)), "order-%d", false},
		"read from a log": {route.SourceCapabilities{Resume: route.ResumeAtPosition, StableIdentity: true, NumberedPosition: true, Locality: route.Shared}, "%032x", false},
	} {
		r := newPartsRig(t, server, "name_by: auto")
		r.input, r.format = c.input, "json"
		stage := func(number int) connectors.PartRevoker {
			writer, batch := r.open(fmt.Sprint("route", number)), message.NewBatch()
			batch.Append([]byte("{}"), 0, 1)
			batch.PutMeta(0, route.MessageIDKey, fmt.Appendf(nil, c.id, number))
			r.must(writer.Stage(t.Context(), batch, 0, 1))
			return writer
		}

		first := stage(1)
		in, err := first.Seal(t.Context(), message.Position{}, message.Position{Sort: message.SortKey(1)}, "")
		r.must(err)
		r.must(first.Publish(t.Context(), in))
		if isSame, err := stage(2).(connectors.PartMatcher).Repeats(t.Context(), connectors.Range{}); err != nil || isSame != c.isSame {
			t.Errorf("ids %s: same is %t (%v)", name, isSame, err)
		}
	}
}

//tier:soak
func TestAutoRunsOnAStoreWithoutSafeConditions(t *testing.T) {
	t.Parallel()
	expectAtLeastOnce(newPartsRig(t, harness.StartS3(t, harness.RacyS3Version), "name_by: auto"))
}

// write_time needs neither of them.
func TestAutoRunsWithoutGetObjectAndTemporaryFiles(t *testing.T) {
	r := newPartsRig(t, harness.StartS3(t, harness.S3Version), "name_by: auto")
	target, err := url.Parse(r.server.Endpoint)
	r.must(err)
	store := httputil.NewSingleHostReverseProxy(target)
	store.Transport = &http.Transport{DisableKeepAlives: true}
	policy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if request.Method == http.MethodPut || request.URL.Query().Has("list-type") {
			store.ServeHTTP(w, request)
		} else {
			http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
		}
	}))
	t.Cleanup(policy.Close)

	r.url = harness.S3URL(policy.URL, r.bucket+"/some/where")
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	expectAtLeastOnce(r)
}

func expectAtLeastOnce(r *partsRig) {
	t := r.T
	owner := r.succeed("a", r.promise(r.open("a"), "old"), connectors.PromiseRevoked)
	in := r.promise(owner, "new")
	r.must(owner.Publish(t.Context(), in))
	r.succeed("a", in, connectors.PromiseKept)
	r.expectRows("new\n")
	if !strings.Contains(r.log.String(), "the route is at-least-once") {
		t.Errorf("no warning in:\n%s", &r.log)
	}

	r.routeKeys = "required_delivery: exactly-once"
	if _, err := r.tryOpen("a"); err == nil {
		t.Error("required_delivery is ignored")
	}
}
