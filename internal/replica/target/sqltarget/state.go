package sqltarget

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// The state table has a row for each item of each sync. The row with the empty name is the fence. It has the term.
var stateTable = db.Name{Table: db.StateTable}

// StateStore reads and writes the state of one sync, in the transaction of a session.
type StateStore struct {
	Syntax
	db     Database
	writer *rowWriter
	sync   string

	hasStateTable bool
}

// findStateTable reports whether the state table exists.
func (s *StateStore) findStateTable(ctx context.Context) (bool, error) {
	if s.hasStateTable {
		return true, nil
	}

	existing, err := s.db.ReadTable(ctx, stateTable)
	s.hasStateTable = existing != nil
	return s.hasStateTable, err
}

func (s *StateStore) ownRows() string { return " WHERE sync = " + s.QuoteText(s.sync) }

// SelectTerm returns the query for the term.
func (s *StateStore) SelectTerm() string {
	return "SELECT term FROM " + db.StateTable + s.ownRows() + " AND name = ''"
}

// State implements db.Session.
func (s *Session) State(ctx context.Context, names ...string) (term uint64, items map[string][]byte, err error) {
	term, items, err = s.Store.ReadState(ctx, names)
	return term, items, s.Wrap(err, "read table", stateTable)
}

// ReadState is Session.State with the errors of the driver.
func (s *StateStore) ReadState(ctx context.Context, names []string) (term uint64, items map[string][]byte, err error) {
	items = map[string][]byte{}
	if exists, err := s.findStateTable(ctx); !exists {
		return 0, items, err
	}

	query := "SELECT name, term, value FROM " + db.StateTable + s.ownRows()
	if len(names) > 0 {
		query += " AND name IN ('', " + JoinEach(names, ", ", s.QuoteText) + ")"
	}

	rows, err := s.db.Query(ctx, stateTable, query)
	if err != nil {
		return 0, nil, err
	}
	defer rows.Close()

	for rows.Next() {
		var name, value string
		var rowTerm uint64
		if err := rows.Scan(&name, &rowTerm, &value); err != nil {
			return 0, nil, err
		}

		if name == "" {
			term = rowTerm
		} else {
			items[name] = []byte(value)
		}
	}

	return term, items, rows.Err()
}

// Commit implements db.Session.
func (s *Session) Commit(ctx context.Context, update db.Update) error {
	err := s.Store.writeState(ctx, update)
	if err == nil {
		err = s.db.End(ctx, "COMMIT")
	}

	if errors.Is(err, checkpoint.ErrFenced) { // the new owner may be waiting for our locks
		_ = s.Rollback(ctx)
	}

	return s.Wrap(err, "commit", db.Name{})
}

func (s *StateStore) writeState(ctx context.Context, update db.Update) error {
	if update.Term == 0 && !update.IsClaim && len(update.Items) == 0 {
		return nil
	}

	exists, err := s.findStateTable(ctx)
	if err == nil && !exists {
		err = s.db.CreateStateTable(ctx)
	}

	if err != nil {
		return err
	}

	// All sessions lock the fence first, and then the items by name, so they can't deadlock.
	if err := s.passFence(ctx, update); err != nil {
		return err
	}

	return s.writeItems(ctx, update.Items)
}

func (s *StateStore) passFence(ctx context.Context, update db.Update) (err error) {
	isHeld := true
	switch {
	case update.IsClaim && update.Term == 0:
		_, err = s.db.Write(ctx, s.insert+db.StateTable+" (sync, name, term, value) VALUES ("+s.QuoteText(s.sync)+", '', 1, '')")
		if s.db.IsConflict(err) {
			isHeld, err = false, nil
		}
	case update.IsClaim:
		var matched int64
		matched, err = s.db.Write(ctx, "UPDATE "+db.StateTable+" SET term = term + 1"+s.ownRows()+" AND name = '' AND term = "+strconv.FormatUint(update.Term, 10))
		isHeld = matched == 1
	case update.Term != 0:
		var term uint64
		term, err = s.db.LockTerm(ctx)
		isHeld = term == update.Term
	}

	if err == nil && !isHeld {
		return FencedError(update.Term)
	}

	return err
}

// FencedError says that a term has ended.
func FencedError(term uint64) error {
	return fmt.Errorf("%w: another run of the sync has followed term %d", checkpoint.ErrFenced, term)
}

func (s *StateStore) writeItems(ctx context.Context, items map[string][]byte) error {
	names := slices.Sorted(maps.Keys(items))
	removals := batch{writer: s.writer, head: "DELETE FROM " + db.StateTable + s.ownRows() + " AND name IN (", separator: ",", tail: ")", maxItems: maxKeysInList}
	for _, name := range names {
		if items[name] != nil {
			continue
		}

		if err := removals.add(ctx, []byte(s.QuoteText(name))); err != nil {
			return err
		}
	}

	if err := removals.flush(ctx); err != nil {
		return err
	}

	upserts := batch{writer: s.writer, head: s.insert + db.StateTable + " (sync, name, term, value) VALUES ", separator: ",", tail: s.OnConflict([]string{"sync", "name"}, []string{"value"})}
	for _, name := range names {
		if items[name] == nil {
			continue
		}

		s.writer.item = append(s.AppendText(fmt.Appendf(s.writer.item[:0], "(%s,%s,0,", s.QuoteText(s.sync), s.QuoteText(name)), items[name]), ')')
		if err := upserts.add(ctx, s.writer.item); errors.Is(err, errTooLarge) {
			return fault.Permanent(fmt.Errorf("the item %s has %d bytes, which is more than the target accepts", name, len(s.writer.item)), "raise max_allowed_packet")
		} else if err != nil {
			return err
		}
	}

	return upserts.flush(ctx)
}
