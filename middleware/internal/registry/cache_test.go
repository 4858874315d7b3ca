package registry

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestGarbageIsPacedAndEvictsNoSchema(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		schemas, began := newCache(t.Context()), time.Now()
		missing := func(context.Context) (*entry, error) { return nil, errNotFound }
		_, _ = schemas.get(t.Context(), "good", freshness{}, func(context.Context) (*entry, error) { return &entry{schema: &schema{}}, nil })
		for n := range 5100 {
			_, _ = schemas.get(t.Context(), strconv.Itoa(n), freshness{}, missing)
		}

		if took := time.Since(began).Round(time.Second); took != 100*time.Second || schemas.missing.entries.Len() != maxCached {
			t.Errorf("5,100 questions took %v and left %d entries", took, schemas.missing.entries.Len())
		}

		if _, err := schemas.get(t.Context(), "good", freshness{}, missing); err != nil {
			t.Error(err)
		}
	})
}

func TestRunsShareARequestThatOutlivesTheFirstOfThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		schemas, requests, answered := newCache(t.Context()), 0, make(chan struct{})
		results := make(chan error)
		get := func(ctx context.Context) {
			_, err := schemas.get(ctx, "id", freshness{}, func(ctx context.Context) (*entry, error) {
				requests++
				<-answered

				return &entry{schema: &schema{}}, ctx.Err()
			})
			results <- err
		}

		first, stop := context.WithCancel(t.Context())
		go get(first)
		synctest.Wait()
		go get(t.Context())
		synctest.Wait()

		stop()
		if err := <-results; !errors.Is(err, context.Canceled) || IsBadRecord(err) {
			t.Errorf("the stopped run got %v", err)
		}

		close(answered)
		if err := <-results; err != nil || requests != 1 {
			t.Errorf("%d requests, %v", requests, err)
		}
	})
}

func TestLargeSchemasEvictOthers(t *testing.T) {
	schemas := newBoundedMap[int, bool]()
	for n := range 100 {
		schemas.put(n/2, true, 1<<20)
	}

	if schemas.entries.Len() != 32 {
		t.Errorf("%d MiB are cached", schemas.entries.Len())
	}
}
