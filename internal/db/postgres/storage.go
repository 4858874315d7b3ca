package postgres

import (
	"encoding/json"
	"strconv"

	"github.com/mqbridge/mqb/internal/db"
)

// Storage is db.Table.Storage.
type Storage struct {
	// Files has the file of the table, or of each partition, by OID. It changes with each rewrite and each TRUNCATE.
	Files map[uint32]uint32 `json:"files"`
	// Attached changes for a partition when it is attached again.
	Attached map[uint32]int64 `json:"attached,omitempty"`
	// Columns changes with each change to a column, and Published when the table joins a publication of the sync.
	Columns       int32 `json:"columns"`
	Published     int64 `json:"published"`
	IsPartitioned bool  `json:"partitioned,omitempty"`
	LogsUpdates   bool  `json:"logs_updates,omitempty"`
	// Included and Excluded have the numbers of all columns in the catalog. Generated ones are excluded.
	Included []int `json:"included,omitempty"`
	Excluded []int `json:"excluded,omitempty"`
}

func StorageOf(table *db.Table) (stored Storage) {
	_ = json.Unmarshal([]byte(table.Storage), &stored)
	return stored
}

func OIDOf(table *db.Table) uint32 {
	oid, _ := strconv.ParseUint(table.ID, 10, 32)
	return uint32(oid)
}
