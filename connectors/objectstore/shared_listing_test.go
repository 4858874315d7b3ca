//go:build servers

package objectstore

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
)

// lockedStore lets several partitions use a fakeStore.
type lockedStore struct {
	sync.Mutex
	fakeStore
}

func (s *lockedStore) listPage(ctx context.Context, prefix, token string, limit int32) (blob.Page, error) {
	s.Lock()
	defer s.Unlock()

	return s.fakeStore.listPage(ctx, prefix, token, limit)
}

func (s *lockedStore) download(ctx context.Context, o blob.Object, span blob.Range) (io.ReadCloser, error) {
	s.Lock()
	defer s.Unlock()

	return s.fakeStore.download(ctx, o, span)
}

// Of three partitions, each has more objects than it keeps of a shared listing. The partitions start at different times.
func TestPartitionsShareTheirListings(t *testing.T) {
	t.Parallel()
	const objects, idleSeconds = 5000, 100
	for _, partitions := range []int{3, 50} {
		synctest.Test(t, func(t *testing.T) {
			store := &lockedStore{fakeStore: fakeStore{now: 1_000_000}}
			for i := range objects {
				store.put(fmt.Sprintf("%05d", i), int64(1+i))
			}

			first := newInputRig(t, fmt.Sprintf("object_store: {url: 's3://b', format: raw, polling_interval_ms: 1000, partitions: %d}", partitions))
			first.source.(*source).store.Open = func(context.Context) (objectStore, error) { return store, nil }

			var read []string
			var idleLists int
			var caughtUp, idled sync.WaitGroup
			end := time.Now().Add(idleSeconds * time.Second)
			caughtUp.Add(partitions)
			for partition := range partitions {
				idled.Go(func() {
					r := &inputRig{t: t, spec: first.spec, source: first.source, partition: partition}
					defer r.endRun()

					<-time.After(time.Duration(partition) * 70 * time.Millisecond)
					for done := sync.OnceFunc(caughtUp.Done); time.Now().Before(end); done() {
						payloads, err := r.readAll()
						if err != nil {
							t.Error(err)
						}

						store.Lock()
						read = append(read, payloads...)
						store.Unlock()
					}
				})
			}

			caughtUp.Wait()
			store.Lock()
			idleLists = -store.lists
			store.Unlock()
			idled.Wait()

			if distinct := len(slices.Compact(slices.Sorted(slices.Values(read)))); distinct != objects || len(read) != objects {
				t.Errorf("%d partitions read %d objects, of which %d differ", partitions, len(read), distinct)
			}

			if idleLists += store.lists; idleLists > idleSeconds*11/10 {
				t.Errorf("%d idle partitions made %d requests, want about one a second", partitions, idleLists)
			}
		})
	}
}
