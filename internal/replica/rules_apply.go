package replica

import (
	"errors"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/message"
)

const lacksLargeValue = "its filter needs a large value that the log lacks (REPLICA IDENTITY FULL avoids this)"

// ruled is what a destination needs for filters and masks.
type ruled struct {
	// editor is for the version boundTo. It is nil if that has no rules.
	editor  *rules.Editor
	boundTo *db.Table
	// lostPatch means that an update with Unchanged values has followed the delete of its row.
	lostPatch bool
}

// maskedKey is a value of the nth column of a key.
type maskedKey struct {
	to    *destination
	n     int
	value string
}

// bind gives a destination the editor for its present version. A new copy decides about a problem, since a later
// version may not have it.
func (f *follower) bind(to *destination) error {
	if to.boundTo == to.version() {
		return nil
	}

	binding := f.state.Rules.Bind(to.version())
	if len(binding.Problems) > 0 {
		return f.copyAgain(to.table, binding.Problems[0].What)
	}

	to.editor, to.boundTo = binding.NewEditor(f.sync.Rules.Key), to.version()
	return nil
}

// checkRuledChanges ends the round if a migration changes what the rules make of the existing rows.
func (f *follower) checkRuledChanges(to *destination, changes *db.Difference) error {
	if !f.state.Rules.IsActive() {
		return nil
	}

	switch binding := f.state.Rules.Bind(changes.After); {
	case len(binding.Problems) > 0:
		return f.copyAgain(to.table, binding.Problems[0].What)
	case !binding.Continues(f.state.Rules.Bind(changes.Before)):
		return f.copyAgain(to.table, "a column that it filters or masks was altered")
	}

	return nil
}

// applyRules turns a change of the source into one of the target. Its op is message.OpRead if nothing is left.
func (f *follower) applyRules(c write) (write, error) {
	if err := f.bind(c.to); err != nil || c.to.editor == nil || c.op == message.OpTruncate {
		return c, err
	}

	c, err := filterChange(c)
	if errors.Is(err, rules.ErrIncomplete) {
		return c, f.copyAgain(c.to.table, lacksLargeValue)
	} else if err != nil || c.op == message.OpRead {
		return c, err
	}

	return f.maskChange(c)
}

// filterChange makes an upsert of an update that matches, and a delete of any other.
func filterChange(c write) (_ write, err error) {
	editor, key := c.to.editor, c.to.From.Key
	mayHaveOld, hasNew := c.op != message.OpInsert, c.op != message.OpDelete

	if mayHaveOld && len(key) == 0 {
		mayHaveOld, err = editor.Keeps(c.old)
	}

	if hasNew && err == nil {
		hasNew, err = editor.Keeps(c.new)
	}

	switch {
	case err != nil:
	case !mayHaveOld && !hasNew:
		c.op = message.OpRead
	case !mayHaveOld:
		c.op, c.old = message.OpInsert, nil
	case !hasNew && len(c.old) == 0:
		c.op, c.old, c.new = message.OpDelete, c.new, nil
	case !hasNew:
		c.op, c.new = message.OpDelete, nil
	case editor.IsFiltered() && len(c.old) > 0 && !isSameRow(key, c.old, c.new) && slices.ContainsFunc(c.new, db.IsUnchanged):
		err = rules.ErrIncomplete // a move doesn't tell whether it has found its row
	}

	return c, err
}

func (f *follower) maskChange(c write) (write, error) {
	to, key, plain := c.to, c.to.From.Key, c.new

	// Only the key of an old row counts, and the rest may be of a row that the target must not see.
	if len(key) > 0 && len(c.old) > 0 {
		first := len(f.projected)
		f.projected = append(f.projected, make(db.Row, len(c.old))...)
		for _, i := range key {
			f.projected[first+i] = c.old[i]
		}

		c.old = f.projected[first:]
	}

	for _, row := range [...]*db.Row{&c.old, &c.new} {
		masked, err := to.editor.Mask(*row)
		if err != nil {
			return c, err
		}

		*row = f.masked.Keep(masked)
	}

	// The row may have to be fetched, and the source doesn't know its hashed key.
	if to.isStaging && to.editor.Masks(key...) && slices.ContainsFunc(c.new, db.IsUnchanged) {
		for n, i := range key {
			f.plainKeys[maskedKey{to, n, string(c.new[i])}] = plain[i]
		}
	}

	return c, nil
}

// sourceKey returns the source's value for the nth column of a key in the present changes.
func (f *follower) sourceKey(to *destination, n int, value []byte) []byte {
	if plain, ok := f.plainKeys[maskedKey{to, n, string(value)}]; ok {
		return plain
	}

	return value
}

// checkLostPatches ends the round if a row has entered a filter without its large values. A lookup would read a
// later state, which only a staging table may get.
func (f *follower) checkLostPatches(sets []*db.Set) error {
	for _, set := range sets {
		table := f.byID[set.From.ID]
		to := table.live
		if table.staging != nil && set.Name == table.staging.Name {
			to = table.staging
		}

		if to != nil && to.editor != nil && to.editor.IsFiltered() && (to.lostPatch || !to.isStaging && len(set.Patches) > 0 && set.Missing > 0) {
			return f.copyAgain(table, lacksLargeValue)
		}
	}

	return nil
}
