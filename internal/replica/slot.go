package replica

import (
	"context"
	"crypto/rand"
	"regexp"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// The source can't compare terms, so a frozen run may wake up and create or release the slot that it knows. That is
// why each attempt to create a slot has a new name, and only former names are released.

const (
	// keptSlotNames is how many former names are still released at each plan.
	keptSlotNames = 4
	// cleanUpTimeout bounds the release of a slot by a run that has ended.
	cleanUpTimeout = 15 * time.Second
)

func (r *run) renameSlot() {
	if r.state.Slot != "" {
		r.state.FormerSlots = append(r.state.FormerSlots, r.state.Slot)
	}

	r.state.Slot = r.sync.slotPrefix() + strings.ToLower(rand.Text()[:8])
}

func (s *Sync) releaseFormerSlots(ctx context.Context, term *state.Term) error {
	for _, slot := range term.State.FormerSlots {
		if err := s.Source.Release(ctx, slot); err != nil {
			return err
		}
	}

	if len(term.State.FormerSlots) <= keptSlotNames {
		return nil
	}

	term.State.FormerSlots = term.State.FormerSlots[len(term.State.FormerSlots)-keptSlotNames:]
	return term.Commit(ctx, 0)
}

// warnOfMissingSlot comes before the sync gives its slot up. That may be in an earlier source, or in the original of a clone.
func (s *Sync) warnOfMissingSlot(ctx context.Context, known *state.State) {
	if _, hasSlots := s.Source.(db.Retainer); !hasSlots || known.Position == "" || known.IsFinished {
		return
	}

	if bytes, err := s.MeasureSlot(ctx, known.Slot); err == nil && bytes < 0 {
		s.Log.Warn("this source doesn't have the sync's slot; if another server has it, drop it there", "slot", known.Slot)
	}
}

// capture makes the source log the changes of the tables, and stores the first position.
func (r *run) capture(ctx context.Context, placements []db.Placement) error {
	tables := make([]*db.Table, len(placements))
	for i, placement := range placements {
		tables[i] = placement.From
	}

	if err := RequireAllRows(tables...); err != nil {
		return err
	}

	// The commit shows that this run is still the owner, and stores a new start before the old slot is gone.
	if err := r.commitClaims(ctx, placements); err != nil {
		return err
	}

	if err := r.protectTables(ctx, tables); err != nil {
		return err
	}

	if err := r.sync.releaseFormerSlots(ctx, r.term); err != nil {
		return err
	}

	if r.state.Position != "" {
		return r.sync.Source.Capture(ctx, r.state.Slot, tables)
	}

	err := r.createSlot(ctx, tables)
	if err != nil {
		r.releaseIfAbandoned(ctx)
	}

	return err
}

func (r *run) createSlot(ctx context.Context, tables []*db.Table) (err error) {
	if err := r.sync.Source.Capture(ctx, r.state.Slot, tables); err != nil {
		return err
	}

	log := r.sync.Log
	slow := time.AfterFunc(10*time.Second, func() {
		log.Warn("the source has not begun to keep its log yet; it waits for transactions that are still open")
	})
	defer slow.Stop()

	if r.state.Position, err = r.sync.Source.Start(ctx, r.state.Slot); err != nil {
		return err
	}

	r.state.Evidence = ""
	return r.commitProven(ctx)
}

// releaseIfAbandoned releases the slot if a later run has given it up. That run may have looked for it before it
// existed, and it would make the source keep its log forever.
func (r *run) releaseIfAbandoned(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
	defer cancel()

	session, err := r.sync.Target.Connect(ctx, 0)
	if err != nil {
		return
	}
	defer session.Close()

	stored, err := state.Load(ctx, session, state.HeadItem)
	if err != nil || stored.Slot == r.state.Slot && !stored.IsFinished {
		return
	}

	if err := r.sync.Source.Release(ctx, r.state.Slot); err != nil {
		r.sync.Log.Warn("the source may keep a slot that nobody reads (drop it)", "slot", r.state.Slot, "error", err)
	}
}

// slotNameTimeout keeps a target that hangs from delaying the measurement of the source.
const slotNameTimeout = 3 * time.Second

// SlotMeter measures the log that the source keeps for a sync, whether it runs or not. It is not safe
// for concurrent use.
type SlotMeter struct {
	Sync *Sync
	slot string // "" until the target has named it
}

// RetainedLog returns bytes, or -1 if there is no slot. Only the target knows the name of the slot. Until it
// has answered, the largest slot of all syncs with this name counts.
func (m *SlotMeter) RetainedLog(ctx context.Context) (int64, error) {
	retainer, ok := m.Sync.Source.(db.Retainer)
	if !ok {
		return -1, nil
	}

	if m.slot == "" {
		slot, err := m.readSlotName(ctx)
		if err != nil {
			return retainer.RetainedLog(ctx, "^"+regexp.QuoteMeta(m.Sync.slotPrefix())+"[a-z0-9]+$")
		}

		m.slot = slot
	}

	bytes, err := retainer.RetainedLog(ctx, "^"+regexp.QuoteMeta(m.slot)+"$")
	if err == nil && bytes < 0 {
		m.slot = "" // a sync that starts over has a new name
	}

	return bytes, err
}

// MeasureSlot is SlotMeter.RetainedLog for the slot of a Status.
func (s *Sync) MeasureSlot(ctx context.Context, slot string) (int64, error) {
	return (&SlotMeter{Sync: s, slot: slot}).RetainedLog(ctx)
}

func (m *SlotMeter) readSlotName(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, slotNameTimeout)
	defer cancel()

	known, err := m.Sync.store().Read(ctx, state.HeadItem)
	if err != nil {
		return "", err
	}

	return known.Slot, nil
}

// slotPrefix begins the names of all slots of the sync.
func (s *Sync) slotPrefix() string { return "mqb_" + s.Name[:min(len(s.Name), 36)] + "_" }
