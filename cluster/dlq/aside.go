package dlq

import (
	"github.com/mqbridge/mqb/actors/aside"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/message"
)

// BlockingRequest asks for the record that blocks a route.
type BlockingRequest struct {
	// Partition is the first blocked one by default.
	Partition string `json:"partition,omitempty"`
}

// Blocking describes the record that blocks a partition.
type Blocking struct {
	Partition string `json:"partition"`
	// Record is the dead letter that it would become.
	Record Letter `json:"record"`
	// Obstacle says why it can't be set aside, or is "".
	Obstacle string `json:"obstacle,omitempty"`
	// Others are the other blocked partitions of the route.
	Others []string `json:"other_partitions,omitempty"`
}

// SetAsideRequest confirms a Blocking.
type SetAsideRequest struct {
	// ID is that of Blocking.Record, or its beginning.
	ID string `json:"id"`
}

// Check refuses an id that is too short to prove that somebody has seen the record.
func (r SetAsideRequest) Check() error {
	_, err := newSelector(Selection{IDs: []string{r.ID}})
	return err
}

// SetAside names a record that is a dead letter now.
type SetAside struct {
	Partition string     `json:"partition"`
	ID        letter.Key `json:"id"`
}

// View returns a letter as Show does.
func View(l *letter.Letter) Letter { return viewLetter(l, new(letter.Restorer), message.NewBatch()) }

// viewLetter leaves the message of the letter in batch.
func viewLetter(l *letter.Letter, restorer *letter.Restorer, batch *message.Batch) Letter {
	view := Letter{ID: l.Key(), Reason: l.Reason(), Entry: l.Entry(), Route: l.Route(), Place: l.Metadata[letter.MetaPlace], Time: l.Time(), Payload: newValue(l.Payload)}
	batch.Clear()
	if err := restorer.Restore(batch, l, 0); err != nil {
		view.Damage = err.Error()
	} else {
		view.describe(batch)
	}

	return view
}

// addSetAside adds the records that were set aside. Steps without a dlq return them there if they fail again.
func (q *Queue) addSetAside() {
	store := aside.Store{Coordinator: q.cfg.Coordinator, Keys: q.cfg.Keys, Route: q.cfg.Spec.Name}
	name, _ := store.LetterPlace()
	q.places = append(q.places, &place{Store: store, sink: store, name: name, fallback: store})
}
