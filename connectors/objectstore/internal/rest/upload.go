package rest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
)

const (
	// chunkBytes is the most that one request carries. Google needs a multiple of 256 KiB.
	chunkBytes = 16 << 20
	// smallChunkBytes replaces it if a proxy refuses that size.
	smallChunkBytes = 4 << 20
)

var errUnsafe = errors.New("the store doesn't honor the condition of an upload")

// Uploader is a store with two ways to upload. Both return the answer of the store as it is.
type Uploader interface {
	blob.Store
	// PutWhole creates an object with one request.
	PutWhole(ctx context.Context, u blob.Upload) error
	// PutChunks creates an object that isn't empty with several requests. The last one makes it visible.
	PutChunks(ctx context.Context, u blob.Upload, chunkSize int64) error
}

// Put implements that method of blob.Store.
func Put(ctx context.Context, store Uploader, u blob.Upload) (err error) {
	gated := context.WithValue(ctx, gateKey{}, u.Gate)
	if u.Content.Size() > chunkBytes {
		err = store.PutChunks(gated, u, chunkBytes)
	} else {
		err = store.PutWhole(gated, u)
	}

	if AnswerOf(err).Status == http.StatusRequestEntityTooLarge && u.Content.Size() > smallChunkBytes {
		err = store.PutChunks(gated, u, smallChunkBytes)
	}

	return explainRefusal(ctx, store, u, err)
}

// explainRefusal returns fs.ErrExist if a conditional upload was refused and the object exists. The status alone
// doesn't tell. Without the right to replace, it is 403, and 400 if the winner has discarded our blocks.
// Google also answers 412 if a policy of the organization forbids the upload.
func explainRefusal(ctx context.Context, store blob.Store, u blob.Upload, err error) error {
	answer := AnswerOf(err)
	if !u.OnlyIfAbsent || answer.Status == 0 || answer.isBusy() {
		return err
	}

	switch _, missing := store.Stat(ctx, u.Key); {
	case missing == nil:
		return fs.ErrExist
	case errors.Is(missing, fs.ErrNotExist), AnswerOf(missing).Status == answer.Status:
		return err
	default:
		return fmt.Errorf("look for the object after %s: %w", answer.Error(), missing)
	}
}

// Probe implements that method of blob.Store. It creates an object in folder, and tries both ways to replace it.
func Probe(ctx context.Context, store Uploader, folder string) error {
	const original = "first"
	u := blob.Upload{Key: blob.ProbeKey(folder), Content: blob.Bytes([]byte(original)), OnlyIfAbsent: true}
	defer blob.RemoveProbes(ctx, store, u.Key)

	fail := func(err error) error { return fmt.Errorf("test the conditional writes of %s: %w", store, err) }
	if err := store.Put(ctx, u); err != nil && !errors.Is(err, fs.ErrExist) { // the first answer may be lost
		return fail(err)
	}

	u.Content = blob.Bytes([]byte("second"))
	for _, err := range []error{store.PutWhole(ctx, u), store.PutChunks(ctx, u, chunkBytes)} {
		if err = explainRefusal(ctx, store, u, err); !errors.Is(err, fs.ErrExist) {
			return fail(cmp.Or(err, errUnsafe))
		}
	}

	if stored, err := blob.ReadAll(ctx, store, u.Key, smallChunkBytes); string(stored) != original {
		return fail(cmp.Or(err, errUnsafe))
	}

	return nil
}
