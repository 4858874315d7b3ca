package api

// SyncProgress is the answer of GET /v1/routes/{route}/sync.
type SyncProgress struct {
	Tables []SyncTable `json:"tables"`
	// SlotBytes is how much log the source keeps for the sync; -1 is unknown.
	SlotBytes int64 `json:"slot_bytes"`
	// Slot names the replication slot, if the source has one.
	Slot string `json:"slot,omitempty"`
}

// SyncTable is the progress of one table.
type SyncTable struct {
	Name string `json:"name"`
	// State is the phase that mqbctl sync status shows, such as waiting, copying or following.
	State string `json:"state"`
	// Rows have been copied, of an estimated Total; -1 is unknown.
	Rows  int64  `json:"rows"`
	Total int64  `json:"total"`
	Error string `json:"error,omitempty"`
}
