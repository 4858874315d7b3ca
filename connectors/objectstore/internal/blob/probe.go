package blob

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"time"

	"github.com/mqbridge/mqb/internal/lib/limit"
)

// CleanupTimeout bounds a request that removes what has failed. It delays the end of a run.
const CleanupTimeout = 3 * time.Second

// ProbeKey returns a new key in a folder that inputs skip.
func ProbeKey(folder string) string { return folder + ".mqb-probe/" + rand.Text() }

// RemoveProbes deletes objects if the credentials allow it.
func RemoveProbes(ctx context.Context, store Store, keys ...string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), CleanupTimeout)
	defer cancel()

	for _, key := range keys {
		_ = store.Delete(ctx, key)
	}
}

// ReadAll returns the content of a small object, or fs.ErrNotExist.
func ReadAll(ctx context.Context, store Store, key string, maxBytes int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()

	body, err := store.Get(ctx, Object{Key: key}, Range{})
	if errors.Is(err, ErrChanged) {
		return nil, fs.ErrNotExist
	}

	if err != nil {
		return nil, err
	}

	defer body.Close()
	return limit.ReadAll(body, maxBytes)
}
