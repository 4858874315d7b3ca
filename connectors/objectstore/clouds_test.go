//go:build servers

package objectstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/sas"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/rest"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/test/harness"
)

// cloudTests are for Google and Azure. Their counterparts for S3 are in upload_test.go and parts_test.go.
var cloudTests = storeTests{
	"lost reply":         testLostReply,
	"closing gate":       testClosingGate,
	"ignored conditions": testIgnoredConditions,
	"no right to delete": testNoRightToDelete,
	"damaged upload":     testDamagedUpload,
	"foreign answers":    testForeignAnswers,
	"missing bucket":     testMissingBucket,
}

var gcsTests = storeTests{"partly kept chunk": testPartlyKeptChunk, "attributes": testGoogleAttributes}

var azureTests = storeTests{"blocks of two owners": testBlocksOfTwoOwners, "keys and signatures": testKeysAndSignatures}

// inSmallChunks refuses largeRow in one request.
func inSmallChunks(handle handler) handler {
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.ContentLength > 4<<20 {
			refuse(w, r, http.StatusRequestEntityTooLarge, "")
		} else {
			handle(w, r, store)
		}
	}
}

func testLostReply(t *testing.T, store testStore) {
	for _, row := range []string{"small", largeRow} {
		p := store.newPrefix(t)
		var isLost atomic.Bool
		r := p.through(inSmallChunks(func(w http.ResponseWriter, request *http.Request, store http.Handler) {
			answer := httptest.NewRecorder()
			store.ServeHTTP(answer, request)
			if isUpload(request) && len(p.list(blob.Query{Prefix: "part-", Limit: 1}).Objects) > 0 && !isLost.Swap(true) {
				panic(http.ErrAbortHandler)
			}

			maps.Copy(w.Header(), answer.Header())
			w.WriteHeader(answer.Code)
			_, _ = answer.Body.WriteTo(w)
		})).partsRig("date_partition: false")

		owner := r.open("a")
		in := r.promise(owner, row)
		if err := owner.Publish(t.Context(), in); err != nil || !isLost.Load() {
			t.Fatalf("publish: %v, reply lost: %t", err, isLost.Load())
		}

		r.succeed("a", in, connectors.PromiseKept)
		p.expectContent(row + "\n")
	}
}

func testClosingGate(t *testing.T, store testStore) {
	gate, closeGate := context.WithCancelCause(t.Context())
	defer closeGate(nil)

	p := store.newPrefix(t).through(inSmallChunks(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Method == http.MethodPut {
			closeGate(connectors.ErrGateClosed)
		}

		store.ServeHTTP(w, r)
	}))
	err := p.put(t.Context(), blob.Upload{Key: "a", Content: blob.Bytes([]byte(largeRow)), Gate: func() error { return context.Cause(gate) }})
	expectClass(t, p.Classify(err), connectors.ClassSuspended, "")
	p.expectContent("")
}

func testIgnoredConditions(t *testing.T, store testStore) {
	for _, ignoresChunked := range []bool{false, true} {
		p := store.newPrefix(t)
		weak := p.through(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
			if isChunked := r.URL.Query().Has("comp") || r.URL.Query().Get("uploadType") == "resumable"; isUpload(r) && isChunked == ignoresChunked {
				for _, o := range p.list(blob.Query{Limit: 9}).Objects {
					blob.RemoveProbes(r.Context(), p.store, o.Key) // now the condition holds
				}
			}

			store.ServeHTTP(w, r)
		})

		_, err := weak.partsRig("name_by: source_position").tryOpen("a")
		expectClass(t, err, connectors.ClassPermanent, "doesn't honor the condition")

		r := weak.partsRig("name_by: auto")
		if r.open("a"); !strings.Contains(r.log.String(), "the route is at-least-once") {
			t.Errorf("no warning in:\n%s", &r.log)
		}
	}
}

// deniedConflicts answers like a store that checks the right to replace before the condition.
type deniedConflicts struct{ http.ResponseWriter }

func (w deniedConflicts) WriteHeader(status int) {
	if status == http.StatusConflict || status == http.StatusPreconditionFailed {
		status = http.StatusForbidden
	}

	w.ResponseWriter.WriteHeader(status)
}

func testNoRightToDelete(t *testing.T, store testStore) {
	store.endpoint = harness.Front(t, store.endpoint, func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Method == http.MethodDelete {
			refuse(w, r, http.StatusForbidden, "AuthorizationPermissionMismatch")
		} else {
			store.ServeHTTP(deniedConflicts{w}, r)
		}
	})
	testStaleOwner(t, store)
}

func testDamagedUpload(t *testing.T, store testStore) {
	p := store.newPrefix(t).through(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(bytes.ReplaceAll(body, []byte("healthy"), []byte("damaged"))))
		store.ServeHTTP(w, r)
	})

	expectClass(t, p.Classify(p.create("a", "healthy")), connectors.ClassConnection, "status 400")
	err := p.store.(rest.Uploader).PutChunks(t.Context(), blob.Upload{Key: p.prefix + "b", Content: blob.Bytes([]byte("healthy"))}, 1<<20)
	expectClass(t, p.Classify(err), connectors.ClassConnection, "status 400")
	p.expectContent("")
}

func testForeignAnswers(t *testing.T, store testStore) {
	for _, page := range []string{"", "{}", "<html>Please sign in.</html>"} {
		p := store.newPrefix(t).through(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) { _, _ = io.WriteString(w, page) })
		_, read := p.Read(t.Context(), "a")
		_, found := p.head(t.Context(), "a")
		for what, err := range map[string]error{"get": read, "stat": found, "list": p.checkListing(t.Context()), "put": p.create("a", "a")} {
			if err == nil || errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist) {
				t.Errorf("%s believes the answer %q: %v", what, page, err)
			}
		}
	}
}

func testMissingBucket(t *testing.T, store testStore) {
	p := store.newPrefix(t).at(store.urlAt(store.endpoint, "missing/prefix"))
	expectClass(t, newInputRig(t, p.input("")).source.Check(t.Context()), connectors.ClassConnection, "correct its name")

	_, err := p.partsRig("").tryOpen("a")
	expectClass(t, err, connectors.ClassConnection, "correct its name")
}

func testPartlyKeptChunk(t *testing.T, store testStore) {
	const kept = 256 << 10
	p := store.newPrefix(t).through(inSmallChunks(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if strings.HasPrefix(r.Header.Get("Content-Range"), "bytes 0-") {
			body, _ := io.ReadAll(r.Body)
			r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body[:kept])), kept
			r.Header.Set("Content-Range", fmt.Sprintf("bytes 0-%d/%d", kept-1, len(largeRow)))
		}

		store.ServeHTTP(w, r)
	}))
	check(t, p.create("a", largeRow))
	p.expectContent(largeRow)
}

// Neither Content-Encoding nor new metadata changes what an input reads.
func testGoogleAttributes(t *testing.T, store testStore) {
	p := store.newPrefix(t)
	name, _, _ := strings.Cut(p.path, "/")
	objects := "/storage/v1/b/" + name + "/o"
	sendJSON(t, http.MethodPost, store.endpoint+"/upload"+objects+"?uploadType=media&contentEncoding=gzip&name=some/where/a.gz", pack(t, "row\n", compress.Gzip, "", crypt.Object))

	r := newInputRig(t, p.input(""))
	r.expect("row")
	sendJSON(t, http.MethodPatch, store.endpoint+objects+"/some%2Fwhere%2Fa.gz", `{"metadata": {"scanned": "yes"}}`)
	r.expect("")
}

// One owner stages all its blocks between the last block and the commit of another.
func testBlocksOfTwoOwners(t *testing.T, store testStore) {
	p := store.newPrefix(t)
	beforeCommit := func(do func()) *testPrefix {
		return p.through(inSmallChunks(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
			if r.URL.Query().Get("comp") == "blocklist" {
				do()
			}

			store.ServeHTTP(w, r)
		}))
	}

	staged, hasStaged := context.WithCancel(t.Context())
	committed, hasCommitted := context.WithCancel(t.Context())
	zombie := beforeCommit(func() {
		hasStaged()
		<-committed.Done()
	})

	result := make(chan error, 1)
	owner := beforeCommit(func() {
		go func() {
			defer hasStaged()
			result <- zombie.create("a", strings.Repeat("z", len(largeRow)))
		}()
		<-staged.Done()
	})

	err := owner.create("a", largeRow)
	hasCommitted()
	check(t, err)
	expectIs(t, <-result, fs.ErrExist)
	p.expectContent(largeRow)
}

func testKeysAndSignatures(t *testing.T, store testStore) {
	p := store.newPrefix(t)
	name, _, _ := strings.Cut(p.path, "/")
	sign := func(rights sas.ContainerPermissions, life time.Duration) string {
		signed, err := azureContainer(t, store.endpoint, name).GetSASURL(rights, time.Now().Add(life), nil)
		check(t, err)
		_, query, _ := strings.Cut(signed, "?")
		return query
	}

	endpoint := store.endpoint + "/" + harness.AzureAccount
	base, rights := "az://"+p.path+"?endpoint="+endpoint+"&", sas.ContainerPermissions{Read: true, Write: true, List: true}
	signature := sign(rights, time.Hour)
	for _, address := range []string{
		base + signature, base + "sas_token=" + signature, base + "sas_token=" + url.QueryEscape("?"+signature),
		base + "connection_string=" + url.QueryEscape("SharedAccessSignature="+signature),
		base + "connection_string=AccountName=" + harness.AzureAccount + ";AccountKey=" + harness.AzureKey + ";",
	} {
		check(t, p.at(address).store.Probe(t.Context()))
	}

	closed := fmt.Sprintf("az://%s?endpoint=http://127.0.0.1:%d/a&", p.path, harness.FreePort(t))
	for address, want := range map[string]string{
		base + sign(sas.ContainerPermissions{Read: true, List: true}, time.Hour): "a SAS that allows read, write and list",
		base + sign(rights, -time.Hour):                                          "status 403",
		base + "account_key=d3Jvbmc=&account=" + harness.AzureAccount:            "check the credentials",
		closed + signature: "connection refused",
	} {
		_, err := p.at(address).partsRig("name_by: source_position").tryOpen("a")
		expectClass(t, err, connectors.ClassConnection, want)
		if text := fmt.Sprint(err); strings.Contains(text, "sig=") || strings.Contains(text, "d3Jvbmc") {
			t.Errorf("a secret is in %v", err)
		}
	}
}

// Azurite has no hierarchical namespace, so this server answers as the documentation of List Blobs says.
func TestAHierarchicalNamespaceHasFoldersAndItsOwnOrder(t *testing.T) {
	t.Parallel()
	const entry = `<Blob><Name>%s</Name><Properties><Last-Modified>Mon, 02 Jan 2006 15:04:05 GMT</Last-Modified><Etag>0x1</Etag>` +
		`<ResourceType>%s</ResourceType><Content-Length>8</Content-Length></Properties></Blob>`

	var listing strings.Builder
	names := strings.Fields(numberedLines("a/%06d", 0, maxRecent) + "a-b/0000 a.b/0000")
	fmt.Fprintf(&listing, entry, "a", "directory")
	for _, name := range names {
		fmt.Fprintf(&listing, entry, name, "file")
	}

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"0x1"`)
		if name, ok := strings.CutPrefix(r.URL.Path, "/c/"); ok {
			_, _ = io.WriteString(w, name)
		} else {
			fmt.Fprintf(w, "<EnumerationResults><Blobs>%s</Blobs><NextMarker/></EnumerationResults>", &listing)
		}
	}))
	t.Cleanup(server.Close)

	r := newInputRig(t, "object_store: {format: raw, polling_interval_ms: 1, url: 'abfs://c?anonymous=true&endpoint="+server.URL+"'}")
	r.expect(strings.Join(names, " "))
	r.expect("")
}
