package dlq

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/connectors/letter"
)

// Count describes the letters of a route that wait in one dlq.
type Count struct {
	// Node is set if the dlq is on the disk of a node. Only that node can read it.
	Node    string    `json:"node,omitempty"`
	Letters int       `json:"letters"`
	Oldest  time.Time `json:"oldest,omitzero"`
	// Reason is that of the largest Group. It may quote a record.
	Reason string `json:"reason,omitempty"`
}

// Count counts the letters of each dlq that has some. With onlyOnNode, it skips the dlqs that other nodes can read too.
func (q *Queue) Count(ctx context.Context, onlyOnNode bool) (counts []Count, err error) {
	for _, p := range q.places {
		if onlyOnNode && p.node == "" {
			continue
		}

		counted := *p
		if scanner, ok := p.Store.(letter.Scanner); ok {
			counted.Store = scannedStore{p.Store, scanner}
		}

		single := Queue{cfg: q.cfg, places: []*place{&counted}}
		listing, err := single.List(ctx, ListRequest{})
		if err != nil {
			return nil, err
		}

		if listing.Letters == 0 {
			continue
		}

		count := Count{Node: p.node, Letters: listing.Letters, Oldest: listing.Groups[0].Oldest, Reason: listing.Groups[0].Reason}
		for _, group := range listing.Groups {
			if !group.Oldest.IsZero() && group.Oldest.Before(count.Oldest) {
				count.Oldest = group.Oldest
			}
		}

		counts = append(counts, count)
	}

	return counts, nil
}

// scannedStore reads only what a count needs.
type scannedStore struct {
	letter.Store
	scanner letter.Scanner
}

func (s scannedStore) ReadLetters(ctx context.Context, visit func(*letter.Letter) error) error {
	return s.scanner.ScanLetters(ctx, visit)
}
