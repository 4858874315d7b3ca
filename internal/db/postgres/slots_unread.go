package postgres

import (
	"context"
	"fmt"
	"regexp"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// unreadSlotsSQL leaves out the slots that a standby gets from its primary, and those of a sync that is copying.
const unreadSlotsSQL = `SELECT slot_name AS name, database,
		greatest(0, CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END - restart_lsn)::bigint AS bytes
	FROM pg_replication_slots s WHERE database = current_database() AND plugin = 'pgoutput' AND NOT active
		AND NOT (pg_is_in_recovery() AND to_jsonb(s) @> '{"synced": true}')
		AND NOT EXISTS (SELECT FROM pg_stat_activity WHERE application_name = slot_name || ' copy') ORDER BY 1`

var syncSlot = regexp.MustCompile(`^mqb_(\w+)_[a-z2-7]{8}$`)

// UnreadSlots is db.SlotLister.UnreadSlots. Users name the slots of routes, so these look like those of other programs.
func UnreadSlots(ctx context.Context, server Querier) (slots []db.UnreadSlot, err error) {
	var listed []struct {
		Name, Database string
		Bytes          int64
	}
	if err := QueryJSON(ctx, server, &listed, unreadSlotsSQL); err != nil {
		return nil, err
	}

	for _, slot := range listed {
		owner, isOfSync := "a route or another program", syncSlot.MatchString(slot.Name)
		advice, drop := remedy.SlotUnread(slot.Name, slot.Database, isOfSync)
		if isOfSync {
			owner = "a sync named " + syncSlot.FindStringSubmatch(slot.Name)[1]
		}

		slots = append(slots, db.UnreadSlot{
			Name: slot.Name, Bytes: slot.Bytes, Drop: drop,
			Warning: fmt.Sprintf("nobody is reading slot %s of %s, and the source keeps %s of log for it", slot.Name, owner, wording.Size(slot.Bytes)),
			Advice:  advice,
		})
	}

	return slots, nil
}
