package objectstore

import (
	"context"
	"errors"
	"fmt"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/lib/combine"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/route"
)

// source reads the objects under a prefix. It has a fixed number of partitions, or those of a backup,
// so that the cluster stores nothing for each object.
type source struct {
	config    *Config
	spec      *route.Spec
	selection selection
	node      string // the only one that has the folder, or ""
	store     connectors.Shared[objectStore]
	wasListed atomic.Bool
	created   time.Time
	listings  combine.Group[struct{}, *listener, listing]
	connects  combine.Group[struct{}, struct{}, blob.Page]

	// Only a restore uses these. The channels are semaphores.
	backup                 atomic.Pointer[backupListing]
	listingTurn, downloads chan struct{}
	// restored has the version of each restoredTopic, and warnedOf each topicVersion that was left out.
	restored, warnedOf sync.Map
}

func newSource(config any, site connectors.Site) (connectors.Source, error) {
	s := makeSource(config.(*Config), site.Spec)
	if s.config.Partitions > 1 {
		s.listings.Gather = gatherTime
	}

	var err error
	if s.selection, err = parseSelection(s.config.URL); err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: object_store: %w", s.spec.Name, err), "")
	}

	if s.selection.IsLocal && !s.spec.SharedStorage {
		s.node = site.Env.Node
	}

	if _, err := s.config.Encryption.Keys(); err != nil {
		return nil, fmt.Errorf("route %s: object_store: %w", s.spec.Name, err)
	}

	return s, nil
}

// sourceOfOutput returns a source of all that an output has written.
func sourceOfOutput(output *Config, spec *route.Spec) *source {
	config := *output
	config.Compression = string(compress.None) // earlier parts may have another one, so their extensions decide

	s := makeSource(&config, spec)
	at, _ := parseLocation(config.URL) // the first request reports the error
	s.selection = selection{Location: at, folder: at.Folder()}
	return s
}

// makeSource returns a source without a selection.
func makeSource(config *Config, spec *route.Spec) *source {
	s := &source{config: config, spec: spec, created: time.Now()}
	s.listingTurn, s.downloads = make(chan struct{}, 1), make(chan struct{}, maxDownloads)
	s.store.Open = func(ctx context.Context) (objectStore, error) {
		opened, err := openBucket(ctx, s.config, s.spec.Access)
		if err != nil {
			return nil, connectors.Permanent(fmt.Errorf("route %s: object_store: %w", s.spec.Name, err), "")
		}

		return opened, nil
	}

	return s
}

func (s *source) String() string { return s.selection.urlOf(s.selection.Prefix) }

// reads reports whether an object belongs to the input. Empty objects are markers, and have no records.
func (s *source) reads(o blob.Object) bool {
	return o.Size > 0 && s.selection.matches(o.Key) && !s.isMarker(o.Key)
}

// Connect implements connectors.Connector. Only the first success costs a request.
func (s *source) Connect(ctx context.Context) error {
	if s.wasListed.Load() {
		return nil
	}

	store, err := s.store.Get(ctx)
	if err != nil {
		return err
	}

	// In a folder, even one name costs reading all of them. Hundreds of partitions may start together.
	_, err = s.connects.Do(ctx, struct{}{}, struct{}{}, func(ctx context.Context, _ []struct{}) (blob.Page, error) {
		return store.listPage(ctx, s.selection.listPrefix(), "", 1)
	})
	if err == nil {
		s.wasListed.Store(true)
	}

	return err
}

// Partitions implements connectors.Source. Their names contain their count, because a position means
// nothing if the objects are divided in another way.
func (s *source) Partitions(ctx context.Context) ([]connectors.Partition, error) {
	if err := s.Connect(ctx); err != nil {
		return nil, err
	}

	if s.config.isFaithful {
		return s.backupPartitions(ctx)
	}

	count := s.config.Partitions
	partitions := make([]connectors.Partition, count)
	for i := range partitions {
		partitions[i] = connectors.Partition{
			ID:         s.partitionID(i),
			Node:       s.node,
			PartSource: fmt.Sprintf("objects-%08x", uint32(xxh3.HashStringSeed(s.node+s.String(), uint64(count)))),
			PartNumber: i,
		}
	}

	return partitions, nil
}

func (s *source) partitionID(number int) string {
	return path.Join(s.node, fmt.Sprintf("%d-of-%d", number+1, s.config.Partitions))
}

// Identify implements connectors.Source.
func (s *source) Identify(_ context.Context, _ connectors.Partition, recorded string) (string, error) {
	if recorded != "" && recorded != s.String() {
		return "", fmt.Errorf("%w: the position is that of %s, not of %s", checkpoint.ErrForeign, recorded, s)
	}

	return s.String(), nil
}

// Check implements connectors.Source. It lists the prefix, and opens the first object.
func (s *source) Check(ctx context.Context) error {
	store, err := s.store.Get(ctx)
	if err != nil {
		return err
	}

	listed, err := store.listPage(ctx, s.selection.listPrefix(), "", blob.PageSize)
	if err != nil {
		return err
	}

	for _, o := range listed.Objects {
		if !s.reads(o) {
			continue
		}

		body, err := store.download(ctx, o, blob.Range{Offset: o.Size - 1})
		if err == nil {
			return body.Close()
		}

		if !errors.Is(err, blob.ErrChanged) {
			return err
		}
	}

	return nil
}

// Close implements connectors.Source.
func (s *source) Close() error { return s.store.Close() }
