package systems

import (
	"errors"

	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/message"
)

// CheckRules refuses rules with a mistake, and those that a source can't have. It ignores the key.
func CheckRules(sourceURL string, settings rules.Settings) error {
	if source, _ := FindSource(sourceURL); source.Name == message.SystemMongoDB && !settings.IsEmpty() {
		return errors.New("a sync from MongoDB can't filter or mask; leave fields out with --exclude-columns (exclude_columns), or use a route for each collection")
	}

	_, err := settings.Parse()
	return err
}
