package systems

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/message"
)

// IsWithinSystem reports whether both URLs are of one kind of database.
func IsWithinSystem(sourceURL, targetURL string) bool {
	source, _ := FindSource(sourceURL)
	target, _ := FindTarget(targetURL)
	return source.Name == target.Name
}

// CheckChoices refuses those that would have no effect between two systems.
func CheckChoices(sourceURL, targetURL string, choices db.Choices) error {
	source, _ := FindSource(sourceURL)
	target, _ := FindTarget(targetURL)
	hasFullSchema := target.Name == message.SystemPostgres || source.Name == message.SystemMySQL && target.Name == message.SystemMySQL
	if choices.IsFull() && !hasFullSchema {
		return errors.New("the full schema can only move within PostgreSQL, within MySQL, or from MySQL to PostgreSQL")
	}

	return checkSubstitutes(source.Name, target.Name, choices)
}

// Resume is Open with the choices that the target remembers, where config has none.
func Resume(ctx context.Context, config Config) (*replica.Sync, error) {
	sync, err := Open(config)
	if err != nil {
		return nil, err
	}

	// A check explains a refusal better, and no run begins without the stored choices.
	stored, err := sync.StoredChoices(ctx)
	if err != nil && fault.Classify(err) != fault.ClassPermanent {
		_ = sync.Close()
		return nil, err
	}

	if config.Choices.Or(stored) == config.Choices {
		return sync, nil
	}

	_ = sync.Close()
	config.Choices = config.Choices.Or(stored)
	return Open(config)
}
