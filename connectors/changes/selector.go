package changes

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Selector applies a condition to the changes for an output with a key. It has one rule: a change that doesn't
// match removes its old row, unless that row can't have matched either. See route.RemovalKey.
//
// Only one goroutine at a time uses it.
type Selector struct {
	evidence
	condition              route.Condition
	reads                  route.Origin
	isOldKnown, isNewKnown func(*route.Origin) bool
	// ignoresRows means that the condition reads only metadata, such as the table or the operation.
	ignoresRows bool

	omittedKeys map[*message.Table]string
	rivals      rivalWatch
	derived     *atomic.Int64 // may be nil
	log         *slog.Logger  // may be nil
}

// NewSelector returns the selector of a condition, or nil if path is nil or only selects.
func NewSelector(path *route.ChangePath, condition route.Condition, reads route.Origin, node *connectors.Scope, log *slog.Logger) *Selector {
	if path == nil || path.Mode == route.FilterSelect {
		return nil
	}

	s := &Selector{evidence: newEvidence(path), condition: condition, reads: reads, omittedKeys: map[*message.Table]string{}}
	s.rivals.current, s.log = currentRoutes.In(node), log
	s.isOldKnown = func(reads *route.Origin) bool { return !reads.Varies && allParts(reads, s.knowsOld) }
	s.isNewKnown = func(reads *route.Origin) bool { return allParts(reads, s.knowsNew) }
	s.ignoresRows = reads.Fields == nil && !reads.Varies && allParts(&reads, s.isIndependent)

	return s
}

// Within returns a new selector with the limits of a run, or nil if that derives no removals. s may be nil.
func (s *Selector) Within(claim connectors.Claim) *Selector {
	if s == nil || claim.Removals.IsCaptured {
		return nil
	}

	if s.derived = claim.Removals.Derived; s.derived != nil {
		s.path.Announcement.Do(func() {
			for _, warning := range s.rivals.announce(s.path) {
				claim.Log.Warn(warning)
			}
		})
	}

	return s
}

// Select reports whether message i stays, perhaps as a removal. It gets the result of the condition for the
// message as it is. An error means that the record is bad.
func (s *Selector) Select(batch *message.Batch, i int, matches bool, failure error) (stays bool, err error) {
	if !s.judges(batch, i) {
		return matches, failure
	}

	if err := s.checkUpdate(failure); err != nil || matches && !s.isRemoval {
		return matches, err
	}

	if stays, err = s.buildRemoval(); stays {
		s.finishRemoval()
		replacePayload(batch, i, s.old.Payload(0))
		copyDescription(batch, i, s.old, 0)
	}

	return stays, err
}

// finishRemoval is called once for each removal that the step passes on.
func (s *Selector) finishRemoval() {
	if s.rivals.isShared {
		s.old.PutMeta(0, deleteguard.ExactKey, nil)
	}

	if s.derived != nil && !s.isRemoval {
		s.derived.Add(1)
	}
}

// judges loads message i, and reports whether the plain result of the condition may be wrong for it. s may be nil.
func (s *Selector) judges(batch *message.Batch, i int) bool {
	if s == nil || s.ignoresRows && !route.IsRemoval(batch, i) || !s.load(batch, i) {
		return false
	}

	if problem := s.rivals.check(s.path); problem != "" && !s.isRemoval {
		s.warn(problem)
		return false
	}

	return true
}

func (s *Selector) warn(problem string) {
	if s.log != nil {
		s.path.Warning.Do(func() { s.log.Warn(problem, logging.Surprise, logging.Event) })
	}
}

const otherKeyWarning = "the output may differ from a fresh copy: its key isn't that of the source, so a delete could hit another row, and the old row stays if it stops matching a condition " +
	"(use the source's key, or send whole old rows: REPLICA IDENTITY FULL in PostgreSQL, and the step debezium for a broker)"

var (
	errUnchangedValue = errors.New("the condition reads a large value that the update left out because it is unchanged (set REPLICA IDENTITY FULL on the source table)")
	errTruncateField  = errors.New("the condition reads a field that a step makes from metadata, but a truncate has no fields (compare the metadata itself, such as meta.postgres.table)")
)

// checkUpdate refuses an update whose new row can't be judged. For other changes, a failure doesn't count.
func (s *Selector) checkUpdate(failure error) error {
	if s.op != message.OpUpdate || s.isRemoval {
		return nil
	}

	if !s.isNewKnown(&s.reads) {
		if mayMatch, mayMiss := s.condition(s.batch, s.index, s.isNewKnown); mayMatch && mayMiss {
			return errUnchangedValue
		}
	}

	return failure
}

// buildRemoval reports whether the output may have the old row of the loaded change. s.old then removes it.
func (s *Selector) buildRemoval() (isNeeded bool, err error) {
	isUpdate := s.op == message.OpUpdate
	if isUpdate && s.path.IsContested && !s.isRemoval {
		return false, nil
	}

	hasKey := s.buildOldRow()
	mayMatch, mayMiss := s.judgeOldRow()

	switch {
	case !mayMatch, isUpdate && s.hasNullKey():
		return false, nil
	case mayMiss && (s.hasShortKeyAfterBroker() || isUpdate && (s.omittedKey() != "" || s.hasOtherKeyAfterBroker())):
		s.warn(otherKeyWarning)
		return false, nil
	case !hasKey:
		return false, s.lostKeyError()
	case !mayMiss:
		return true, nil
	case isUpdate:
		s.clearValues()
	}

	err = s.checkGuess()

	return err == nil, err
}

// judgeOldRow tests the old row of an update with both operations. So a condition that leaves out updates or
// deletes on purpose causes no removal.
func (s *Selector) judgeOldRow() (mayMatch, mayMiss bool) {
	if s.op != message.OpUpdate {
		return s.condition(s.old, 0, s.isOldKnown)
	}

	s.setOperation(message.OpUpdate)
	if mayMatch, mayMiss = s.condition(s.old, 0, s.isOldKnown); mayMatch {
		s.setOperation(message.OpDelete)
		mayMatch, _ = s.condition(s.old, 0, s.isOldKnown)
	}

	return mayMatch, mayMiss
}

// hasNullKey reports whether the old row has no key, so that no output has stored it.
func (s *Selector) hasNullKey() bool {
	key := s.path.Key
	if key.Fields == nil || key.IsOpen || key.HasMetadata || key.Varies || s.path.HasUnknownKey || !jsontext.Valid(s.old.Payload(0)) {
		return false
	}

	for members, _ := jsontext.NewMembers(s.old.Payload(0)); members.Next(); {
		if !isNull(members.Value) && s.isKeyField(s.fieldName(members.Name)) {
			return false
		}
	}

	return true
}

// hasShortKeyAfterBroker reports whether the source's key has more columns than that of the output. Their names
// are unknown, so the condition may be all that tells two rows apart.
func (s *Selector) hasShortKeyAfterBroker() bool {
	key, columns := s.meta(s.names.key), 0
	if s.row.Table != nil || s.path.Key.Fields == nil || !jsontext.Valid(key) {
		return false
	}

	for values, _ := jsontext.NewElements(key); values.Next(); {
		columns++
	}

	for members, _ := jsontext.NewMembers(s.validPayload()); members.Next(); {
		if s.isKeyField(s.fieldName(members.Name)) {
			columns--
		}
	}

	return columns > 0
}

// hasOtherKeyAfterBroker reports whether a value of the source's key is in no field of the output's key.
func (s *Selector) hasOtherKeyAfterBroker() bool {
	key, _ := s.old.Meta(0, s.names.key)
	if own := s.path.Key; s.row.Table != nil || s.path.IsEdited || own.Fields == nil || own.IsOpen || own.HasMetadata || !jsontext.Valid(key) {
		return false
	}

	for values, _ := jsontext.NewElements(key); values.Next(); {
		isUsed := false
		for members, _ := jsontext.NewMembers(s.validPayload()); !isUsed && members.Next(); {
			isUsed = bytes.Equal(members.Value, values.Value) && s.isKeyField(s.fieldName(members.Name))
		}

		if !isUsed {
			return true
		}
	}

	return false
}

func (s *Selector) validPayload() []byte {
	if payload := s.old.Payload(0); jsontext.Valid(payload) {
		return payload
	}

	return jsonNull
}

// checkGuess refuses the removal of a row that may never have matched, if it could hit other rows.
func (s *Selector) checkGuess() error {
	if s.op == message.OpTruncate {
		if slices.ContainsFunc(s.reads.Fields, func(field string) bool {
			return s.sourceOf(fieldPart(field)).HasMetadata && !s.knowsOld(fieldPart(field))
		}) {
			return errTruncateField
		}

		return nil
	}

	// A removal without a key hits no row: the output skips or refuses it.
	column := s.omittedKey()
	if column == "" || s.hasNullKey() {
		return nil
	}

	return fmt.Errorf("the delete doesn't tell whether its row matched, and the output's key lacks column %q, so it could hit another row "+
		"(add it to the key, or set REPLICA IDENTITY FULL on %s in PostgreSQL)", column, s.row.Table.QualifiedName())
}

// omittedKey is route.ChangePath.OmittedKey for the loaded change.
func (s *Selector) omittedKey() string {
	if s.row.Table == nil {
		return ""
	}

	table := s.row.Table.Source()
	column, ok := s.omittedKeys[table]
	if !ok {
		if len(s.omittedKeys) == maxSources {
			clear(s.omittedKeys)
		}

		column = s.path.OmittedKey(lists.Map(table.Key, func(at int) string { return table.Columns[at].Name }))
		s.omittedKeys[table] = column
	}

	return column
}
