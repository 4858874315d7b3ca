package replica

import (
	"context"
	"regexp"
	"time"

	"github.com/mqbridge/mqb/internal/db"
)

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

	session, err := m.Sync.Target.Connect(ctx, 0)
	if err != nil {
		return "", err
	}
	defer session.Close()

	known, err := loadState(ctx, session, headItem)
	if err != nil {
		return "", err
	}

	return known.Slot, nil
}

// slotPrefix begins the names of all slots of the sync.
func (s *Sync) slotPrefix() string { return "mqb_" + s.Name[:min(len(s.Name), 36)] + "_" }
