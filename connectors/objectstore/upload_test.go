//go:build servers

package objectstore

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	api "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/s3store"
	"github.com/mqbridge/mqb/test/harness"
)

// openChunked opens a writer that uploads largeRow in chunks, because its requests are limited.
func (r *partsRig) openChunked(handle handler) connectors.PartRevoker {
	r.through(func(w http.ResponseWriter, request *http.Request, store http.Handler) {
		if request.ContentLength > s3store.MinChunkBytes {
			w.WriteHeader(http.StatusRequestEntityTooLarge)
		} else {
			handle(w, request, store)
		}
	})

	return r.open("a")
}

func (r *partsRig) openBucket() *bucket {
	b, err := openBucket(r.Context(), &Config{URL: r.url, silence: r.silence}, nil)
	r.must(err)
	r.Cleanup(func() { _ = b.Close() })

	b.store.(*s3store.Store).MultipartBytes = 3
	return b
}

func (r *partsRig) expectUploads(want int) {
	r.Helper()
	listed, err := r.server.Client(r.T, r.bucket).API.ListMultipartUploads(r.Context(), &api.ListMultipartUploadsInput{Bucket: &r.bucket})
	r.must(err)
	if len(listed.Uploads) != want {
		r.Errorf("%d unfinished uploads, want %d", len(listed.Uploads), want)
	}
}

func (r *partsRig) expectLargeRow(name string) {
	r.Helper()
	if stored := storedObjects(r.T, r.server, r.bucket); len(stored) != 1 || stored[name] != largeRow+"\n" {
		r.Errorf("%d objects, and the part has %d bytes that are not the row", len(stored), len(stored[name]))
	}
}

func forward(w http.ResponseWriter, r *http.Request, store http.Handler) { store.ServeHTTP(w, r) }

func isOfPart(r *http.Request) bool { return strings.Contains(r.URL.Path, "/part-") }

func isLastChunk(r *http.Request) bool { return r.URL.Query().Get("partNumber") == "2" }

func isCompletion(r *http.Request) bool {
	return r.Method == http.MethodPost && r.URL.Query().Has("uploadId")
}

func TestABucketWithObjectLockGetsObjects(t *testing.T) {
	t.Parallel()
	server, endpoint, name := harness.StartLockedS3(t)
	r := newPartsRig(t, server, "name_by: source_position")
	r.bucket, r.url = name, harness.S3URL(endpoint, name+"/some/where")

	owner := r.open("a")
	in := r.promise(owner, "part")
	r.must(owner.Publish(t.Context(), in))
	r.must(r.openBucket().put(t.Context(), blob.Upload{Key: "large", Content: blob.Bytes([]byte("chunked\n")), OnlyIfAbsent: true}))
	r.expectRows("chunked\npart\n")

	for _, name := range []string{in.Name, "large"} {
		found, err := r.openBucket().head(t.Context(), name)
		if r.must(err); strings.Contains(found.ETag, "-") != (name == "large") {
			t.Errorf("%s has the ETag %s", name, found.ETag)
		}
	}
}

func TestMultipartUploads(t *testing.T) {
	t.Parallel()
	server := harness.StartS3(t, harness.S3Version)
	run := func(name string, test func(r *partsRig)) {
		t.Run(name, func(t *testing.T) { test(newPartsRig(t, server, "name_by: source_position")) })
	}

	run("a lost answer is not a conflict", func(r *partsRig) {
		var isLost atomic.Bool
		owner := r.openChunked(func(w http.ResponseWriter, request *http.Request, store http.Handler) {
			if isCompletion(request) && isOfPart(request) && !isLost.Swap(true) {
				store.ServeHTTP(httptest.NewRecorder(), request)
				refuse(w, request, http.StatusNotFound, "NoSuchUpload") // as a repeated request is answered
				return
			}

			store.ServeHTTP(w, request)
		})
		in := r.promise(owner, largeRow)
		r.must(owner.Publish(r.Context(), in))
		r.succeed("a", in, connectors.PromiseKept)
		r.expectLargeRow(in.Name)
		r.expectUploads(0)
	})

	run("an old owner can't complete a revoked part", func(r *partsRig) {
		zombie := r.openChunked(forward)
		in := r.promise(zombie, largeRow)
		r.succeed("a", in, connectors.PromiseRevoked)
		if err := zombie.Publish(r.Context(), in); err == nil || !strings.Contains(err.Error(), "another writer has taken the name") {
			r.Errorf("publish: %v", err)
		}

		if stored := storedObjects(r.T, server, r.bucket); len(stored[in.Name]) > 0 {
			r.Error("the empty part was replaced")
		}

		r.expectUploads(0)
	})

	run("a gate that closes during the upload stops it", func(r *partsRig) {
		var isClosed atomic.Bool
		r.gate = func() error {
			if isClosed.Load() {
				return connectors.ErrGateClosed
			}

			return nil
		}
		owner := r.openChunked(func(w http.ResponseWriter, request *http.Request, store http.Handler) {
			if isLastChunk(request) {
				isClosed.Store(true)
			}

			store.ServeHTTP(w, request)
		})
		if err := owner.Publish(r.Context(), r.promise(owner, largeRow)); connectors.Classify(err) != connectors.ClassSuspended {
			r.Errorf("publish: %v", err)
		}

		if stored := storedObjects(r.T, server, r.bucket); len(stored) > 0 {
			r.Error("the part was completed")
		}
	})

	run("the next run aborts what a dead one has left", func(r *partsRig) {
		life, die := context.WithCancel(r.Context())
		defer die()
		owner := r.openChunked(func(w http.ResponseWriter, request *http.Request, store http.Handler) {
			if isCompletion(request) && isOfPart(request) {
				die()
			}

			if life.Err() != nil {
				refuse(w, request, http.StatusForbidden, "AccessDenied")
				return
			}

			store.ServeHTTP(w, request)
		})
		in := r.promise(owner, largeRow)
		if err := owner.Publish(life, in); err == nil {
			r.Fatal("the part was published")
		}

		_, err := server.Client(r.T, r.bucket).API.CreateMultipartUpload(r.Context(), &api.CreateMultipartUploadInput{Bucket: &r.bucket, Key: aws.String("some/where/" + in.Name + ".other")})
		r.must(err)
		r.expectUploads(2)

		r.through(forward)
		r.succeed("a", in, connectors.PromiseRevoked)
		r.expectUploads(1)
	})

	run("leftovers that can't be listed are a warning", func(r *partsRig) {
		r.through(func(w http.ResponseWriter, request *http.Request, store http.Handler) {
			if request.URL.Query().Has("uploads") {
				refuse(w, request, http.StatusForbidden, "AccessDenied")
				return
			}

			store.ServeHTTP(w, request)
		})
		r.open("a", checkpoint.Intent{Name: "part", Bytes: s3store.DefaultMultipartBytes + 1})
		if !strings.Contains(r.log.String(), "allow ListBucketMultipartUploads") {
			r.Errorf("no warning in:\n%s", &r.log)
		}
	})

	run("an upload that somebody aborted begins again", func(r *partsRig) {
		var isAborted atomic.Bool
		r.through(func(w http.ResponseWriter, request *http.Request, store http.Handler) {
			if isCompletion(request) && isOfPart(request) && !isAborted.Swap(true) {
				refuse(w, request, http.StatusNotFound, "NoSuchUpload")
				return
			}

			store.ServeHTTP(w, request)
		})
		r.must(r.openBucket().put(r.Context(), blob.Upload{Key: "part-1", Content: blob.Bytes([]byte("chunked")), OnlyIfAbsent: true}))
		r.expectRows("chunked")
		r.expectUploads(0)
	})

	for name, complete := range map[string]handler{
		"doesn't know the condition": func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
			refuse(w, r, http.StatusNotImplemented, "NotImplemented")
		},
		"never finds that it holds": func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
			refuse(w, r, http.StatusPreconditionFailed, "PreconditionFailed")
		},
		"ignores the condition": nil,
	} {
		run("one PUT is used if the store "+name, func(r *partsRig) {
			direct := r.openBucket()
			var probes atomic.Int32
			r.through(func(w http.ResponseWriter, request *http.Request, store http.Handler) {
				if !isOfPart(request) {
					probes.Add(1)
				}

				switch {
				case !isCompletion(request):
					store.ServeHTTP(w, request)
				case complete != nil:
					complete(w, request, store)
				default:
					_, name, _ := strings.Cut(request.URL.Path, direct.prefix)
					blob.RemoveProbes(request.Context(), direct.store, direct.prefix+name) // now the condition holds
					store.ServeHTTP(w, request)
				}
			})

			b := r.openBucket()
			r.must(b.put(r.Context(), blob.Upload{Key: "part-1", Content: blob.Bytes([]byte("first")), OnlyIfAbsent: true}))
			probes.Store(0)
			if err := b.put(r.Context(), blob.Upload{Key: "part-1", Content: blob.Bytes([]byte("second")), OnlyIfAbsent: true}); !errors.Is(err, fs.ErrExist) {
				r.Errorf("the second upload: %v", err)
			}

			if probes.Load() > 0 {
				r.Error("the store was probed again")
			}

			r.expectRows("first")
			r.expectUploads(0)
		})
	}
}

func TestAnswersThatProveNothing(t *testing.T) {
	t.Parallel()
	r := newPartsRig(t, harness.StartS3(t, harness.S3Version), "")
	r.through(func(w http.ResponseWriter, request *http.Request, store http.Handler) {
		query := request.URL.Query()
		if isCompletion(request) || query.Has("list-type") || request.Method == http.MethodPut && !query.Has("uploadId") {
			_, _ = io.Copy(io.Discard, request.Body)
			_, _ = io.WriteString(w, "<html>Please sign in.</html>")
			return
		}

		store.ServeHTTP(w, request)
	})

	b := r.openBucket()
	_, listed := b.listPage(t.Context(), "", "", 1)
	for what, err := range map[string]error{
		"PUT":                  b.put(t.Context(), blob.Upload{Key: "a", Content: blob.Bytes([]byte("a"))}),
		"multipart upload":     b.put(t.Context(), blob.Upload{Key: "b", Content: blob.Bytes([]byte("chunked"))}),
		"listing of an output": b.checkListing(t.Context()),
		"listing of an input":  listed,
	} {
		if err == nil || !strings.Contains(err.Error(), "check that the endpoint is an S3 server") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestAStoreThatFallsSilent(t *testing.T) {
	t.Parallel()
	r := newPartsRig(t, harness.StartS3(t, harness.S3Version), "name_by: source_position")
	direct := r.openBucket()
	r.silence = 500 * time.Millisecond

	var hasHung atomic.Bool
	r.through(func(w http.ResponseWriter, request *http.Request, store http.Handler) {
		switch {
		case request.Method == http.MethodPut && !hasHung.Swap(true):
			_, _ = io.Copy(io.Discard, request.Body)
			<-request.Context().Done()
		case request.Method == http.MethodGet:
			w.Header().Set("Content-Length", "4")
			_, _ = io.WriteString(w, "r")
			_ = http.NewResponseController(w).Flush()
			<-request.Context().Done()
		default:
			store.ServeHTTP(w, request)
		}
	})

	b := r.openBucket()
	b.store.(*s3store.Store).MultipartBytes = s3store.DefaultMultipartBytes
	r.must(b.put(t.Context(), blob.Upload{Key: "a", Content: blob.Bytes([]byte("row\n"))}))
	r.expectRows("row\n")

	listed, err := direct.listPage(t.Context(), "", "", blob.PageSize)
	r.must(err)
	body, err := b.download(t.Context(), listed.Objects[0], blob.Range{})
	r.must(err)
	defer body.Close()

	if _, err := io.ReadAll(body); connectors.Classify(err) != connectors.ClassConnection || !strings.Contains(err.Error(), "silent for 500ms") {
		t.Errorf("a download that stalls: %v", err)
	}
}
