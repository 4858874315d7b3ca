// Package displaced remembers the rows whose key another row has taken.
//
// A source that swaps keys reports one move after the other, so the first one finds its new key taken. That row
// waits here for its own change, which must not touch the row that has the key now. The change is in the same
// transaction of the source, but perhaps in a later commit or run of the output. So the keys are stored with the position.
package displaced

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"maps"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/internal/failure/fault"
)

// maxStoredKeys keeps a checkpoint record small.
const maxStoredKeys = 2000

var errTooMany = errors.New("the route restarted while one transaction swapped the keys of thousands of rows, so it can't tell which rows have moved")

var hashTable = crc64.MakeTable(crc64.ECMA)

// hash is the same in each process and release. It is 0 for no bytes.
func hash(data []byte) uint64 { return crc64.Checksum(data, hashTable) }

// Transaction identifies a transaction of the source. It is 0 if that is unknown.
type Transaction uint64

// TransactionOf returns the transaction with an id, which may be empty.
func TransactionOf(id []byte) Transaction { return Transaction(hash(id)) }

// Rows are the displaced rows of one output in one run. They are safe for concurrent use.
type Rows struct {
	// Advice is the hint of the error that Take returns after too many keys.
	Advice string

	leg string

	mu                 sync.Mutex
	present, committed state
}

// state has only the tables with displaced rows, by name.
type state map[string]*table

type table struct {
	transaction Transaction
	// rows has the oldest row of a key first. A row is nil if its values are unknown.
	rows map[uint64][]any
	// lacksKeys means that an earlier run had more keys than it could store.
	lacksKeys bool
}

// storedTable is a table in a checkpoint record. It has no keys if there were too many.
type storedTable struct {
	Transaction Transaction `json:"transaction"`
	Keys        []uint64    `json:"keys"`
}

// Load returns the rows of a leg, with the keys that an earlier run has stored. Their values are unknown.
func Load(leg string, stored []byte) *Rows {
	var tables map[string]storedTable
	_ = json.Unmarshal(stored, &tables) // most records have none

	loaded := state{}
	for name, from := range tables {
		loaded[name] = &table{transaction: from.Transaction, rows: map[uint64][]any{}, lacksKeys: len(from.Keys) == 0}
		for _, key := range from.Keys {
			loaded[name].rows[key] = append(loaded[name].rows[key], nil)
		}
	}

	return &Rows{leg: leg, present: loaded, committed: loaded.clone()}
}

// ForgetOverflows follows Load. It gives up the tables that had too many keys, so that Take doesn't fail, and returns their names.
func (r *Rows) ForgetOverflows() (names []string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for name, t := range r.present {
		if t.lacksKeys {
			names = append(names, name)
			delete(r.present, name)
			delete(r.committed, name)
		}
	}

	return names
}

// Of returns r if it belongs to the leg. A dlq or a request has a copy of the output's claim, and gets rows of its own. r may be nil.
func (r *Rows) Of(leg string) *Rows {
	if r == nil || r.leg != leg {
		return &Rows{leg: leg}
	}

	return r
}

// Encode returns what Load needs, or nil if no row is displaced. r may be nil.
func (r *Rows) Encode() []byte {
	if r == nil {
		return nil
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.present) == 0 {
		return nil
	}

	tables, room := map[string]storedTable{}, maxStoredKeys
	for _, name := range slices.Sorted(maps.Keys(r.present)) {
		from := r.present[name]
		if from.transaction == 0 {
			continue
		}

		var keys []uint64
		for key, rows := range from.rows {
			for range rows {
				keys = append(keys, key)
			}
		}

		if slices.Sort(keys); from.lacksKeys || len(keys) > room {
			keys = nil
		}

		tables[name], room = storedTable{from.transaction, keys}, room-len(keys)
	}

	encoded, _ := json.Marshal(tables) // cannot fail: only strings and numbers
	return encoded
}

// find returns the rows of a table, or nil. The keys of an earlier transaction were rows that the source didn't have.
func (r *Rows) find(name string, transaction Transaction) *table {
	if found := r.present[name]; found != nil && found.transaction != transaction {
		delete(r.present, name)
	}

	return r.present[name]
}

// Put adds the row that had a key until now. The row may be nil.
func (r *Rows) Put(name string, transaction Transaction, key []byte, row any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.present == nil {
		r.present = state{}
	}

	if r.find(name, transaction) == nil {
		r.present[name] = &table{transaction: transaction, rows: map[uint64][]any{}}
	}

	rows, at := r.present[name].rows, hash(key)
	rows[at] = append(slices.Clip(rows[at]), row)
}

// IsEmpty reports whether no row is displaced, so that a caller can skip making a key.
func (r *Rows) IsEmpty() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.present) == 0
}

// Take removes the row that had a key when the transaction began. ok is false if that row still has its place.
// The row is nil if an earlier run has displaced it.
func (r *Rows) Take(name string, transaction Transaction, key []byte) (row any, ok bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	from := r.find(name, transaction)
	if from == nil {
		return nil, false, nil
	} else if from.lacksKeys {
		return nil, false, fault.Permanent(fmt.Errorf("%s: %w", cmp.Or(name, "the output"), errTooMany), r.Advice)
	}

	at := hash(key)
	rows := from.rows[at]
	if len(rows) == 0 {
		return nil, false, nil
	}

	if from.rows[at] = rows[1:]; len(rows) == 1 {
		delete(from.rows, at)
	}

	if len(from.rows) == 0 {
		delete(r.present, name)
	}

	return rows[0], true, nil
}

// MayHave reports whether Take would return a row or an error.
func (r *Rows) MayHave(name string, transaction Transaction, key []byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	from := r.present[name]
	return from != nil && from.transaction == transaction && (from.lacksKeys || from.rows[hash(key)] != nil)
}

// Clear forgets the rows of a table that is emptied.
func (r *Rows) Clear(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.present, name)
}

// Commit keeps the present rows for RollBack.
func (r *Rows) Commit() {
	r.mu.Lock()
	defer r.mu.Unlock()

	maps.DeleteFunc(r.present, func(_ string, t *table) bool { return t.transaction == 0 }) // nothing would ever end it
	r.committed = r.present.clone()
}

// RollBack returns to the rows of the last Commit.
func (r *Rows) RollBack() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.present = r.committed.clone()
}

// Save returns a function that returns to the present rows, for example after a failed statement. Call that at most once.
func (r *Rows) Save() (restore func()) {
	r.mu.Lock()
	defer r.mu.Unlock()

	saved := r.present.clone()
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.present = saved
	}
}

func (s state) clone() state {
	if len(s) == 0 {
		return nil
	}

	copied := make(state, len(s))
	for name, t := range s {
		copied[name] = &table{t.transaction, maps.Clone(t.rows), t.lacksKeys}
	}

	return copied
}
