package changes

import (
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// This file keeps an output from deleting rows that its route hasn't written. See package removal.

// Within makes a new reader follow the limits of a run, and returns it.
func (r *Reader) Within(claim connectors.Claim) *Reader {
	r.limits = claim.Removals.Output
	if claim.Spec != nil {
		r.mode, r.readsBroker = claim.Spec.FilterMode, claim.Spec.InputCapabilities().Faithful
	}

	// A taken key is normal among rows that stay after the source has lost them, and a new copy would destroy those.
	if r.settings.IgnoresDeletes() || r.settings.OnTruncate == "ignore" || r.limits != nil && r.limits.MissesDeletes {
		for _, table := range deleteguard.Displaced(claim.Removals).Of(claim.Leg).ForgetOverflows() {
			r.log.Warn("the route restarted while one transaction moved thousands of rows to taken keys, so a row that swapped its key may be lost "+
				"(if rows swapped keys, compare the table with its source)", "table", table)
		}
	}

	return r
}

// findOwnTable finds out whether the next rows come from the table that the output writes.
func (r *Reader) findOwnTable(table *message.Table) {
	if r.limits == nil {
		return
	}

	written, keeps := r.limits.Capture, r.limits.Keeps
	hasName := written.Table != "" && written.Schema == table.Schema && written.Table == table.Name
	r.mayBeOwnTable = hasName || written.IsCaptured && table.IsPartition
	r.isOwnRow = hasName && written.IsSameServer && keeps != nil &&
		!slices.ContainsFunc(r.key, func(field string) bool { return !keeps(field, table.Index(field) >= 0) })
}

// protectSource limits the edit of message i if the route captures its output. An insert, a delete or a changed
// key has already happened there. Repeating it later would undo what the application has done since.
func (r *Reader) protectSource(batch *message.Batch, i int) {
	if r.limits == nil || !r.limits.Capture.IsCaptured && !r.mayBeOwnTable {
		return
	}

	edit, hasTable := &r.edit, batch.Row(i).Table != nil
	switch {
	case edit.Action == ActionWrite:
		if hasTable && r.isOwnRow {
			edit.OnlyUpdates, edit.OldKey, edit.NeedsOldRow, edit.MaySwap = true, nil, false, false
		}
	case route.IsRemoval(batch, i), hasTable && r.isOwnRow:
		edit.Action = ActionSkip
	case r.limits.SelectsRows && (!hasTable || r.mayBeOwnTable || edit.Op == message.OpTruncate):
		edit.Action = ActionSkip // it may match only because it lacks values, as with slug == null
	}
}

// BindGuard offers each test of the output's guard to bind, which reports whether the output can apply it.
// BindGuard reports whether it could apply all.
func (r *Reader) BindGuard(bind func(deleteguard.Test) bool) (isWhole bool) {
	if r.limits == nil {
		return true
	}

	r.unbound = deleteguard.Guard{Tests: slices.DeleteFunc(slices.Clone(r.limits.Guard.Tests), bind)}.Fields()
	if r.unbound != "" && r.limits.GetsRemovals && r.mode == "" && !r.warnedGuard.Swap(true) {
		r.log.Warn(fmt.Sprintf("the output can't compare %s as the filter does, so this route deletes rows even if other writers have stored them "+
			"(%s, or set filter_mode)", r.unbound, guardHint), logging.Surprise, logging.Event)
	}

	return r.unbound == ""
}

const guardHint = "store it unchanged as text, an integer or a boolean"

// NeedsWholeGuard reports whether message i must be skipped by an output for which BindGuard has returned false.
func (r *Reader) NeedsWholeGuard(batch *message.Batch, i int) bool {
	_, isShared := batch.Meta(i, deleteguard.ExactKey)
	if isShared && !r.warnedGuard.Swap(true) {
		r.log.Warn(fmt.Sprintf("the output may differ from a fresh copy: another route writes there, and it can't compare %s as the filter does, so rows that stop matching stay (%s)",
			r.unbound, guardHint), logging.Surprise, logging.Event)
	}

	return isShared
}
