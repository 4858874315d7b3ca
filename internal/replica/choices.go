package replica

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// StoredChoices returns what the target remembers.
func (s *Sync) StoredChoices(ctx context.Context) (db.Choices, error) {
	session, err := s.Target.Connect(ctx, 0)
	if err != nil {
		return db.Choices{}, err
	}
	defer session.Close()

	known, err := loadState(ctx, session, choicesItem)
	if err != nil {
		return db.Choices{}, err
	}

	return known.choices, nil
}

// checkChoices refuses to continue a sync with other types or values than its tables have.
func (s *Sync) checkChoices(known *state) error {
	beginAgain := "leave it out; to begin again with an empty target, " + remedy.SyncInTheWay(s.Advice)
	isTranslated := func(table *tableState) bool {
		return table.newest() != nil && table.newest().System != s.Target.Traits().System
	}
	if s.Choices.Or(known.choices).IsFull() != known.choices.IsFull() && known.has(isTranslated) {
		return fault.Permanent(errors.New("the setting schema decides the types of the columns, so it can't change after the copy has begun"),
			beginAgain)
	}

	isRevoked := func(was, is string) bool { return was != "" && was != db.ChoiceFail && is != "" && is != was }
	if known.has(isTranslated) && (isRevoked(known.choices.ZeroDates, s.Choices.ZeroDates) || isRevoked(known.choices.NULChars, s.Choices.NULChars)) {
		return fault.Permanent(errors.New("the setting for zero dates or NUL characters can't change again, since the target may have rows that it has changed"),
			beginAgain)
	}

	return nil
}

// saveChoices adds them to the next commit. Both sides got theirs when they were opened, and can't take later ones.
func (r *run) saveChoices() error {
	if r.sync.Choices.Or(r.state.choices) != r.sync.Choices {
		return fault.Permanent(errors.New("another process has changed the settings of the sync"), "start the sync again")
	}

	if err := r.sync.checkChoices(r.state); err != nil || r.sync.Choices == r.state.choices {
		return err
	}

	r.state.choices, r.state.unsaved[choicesItem] = r.sync.Choices, encode(r.sync.Choices)
	return nil
}
