package kafka

import (
	"context"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/route"
)

const (
	// storedSettingsAge is how long a backup uses the settings that it has read. With many partitions it is longer.
	storedSettingsAge = time.Second
	// storedSettingsWait bounds how long records wait for newer settings.
	storedSettingsWait = 2 * time.Second
)

// storedSettings is a value of propertySettings.
type storedSettings struct {
	text   string
	readAt time.Time
}

// readStoredSettings finds the value of propertySettings, if the route writes a backup.
func (r *reader) readStoredSettings(ctx context.Context) error {
	isBackup := func(leg route.OutputLeg) bool { _, ok := leg.Endpoint.Config.(backupConfig); return ok }
	if !r.claim.Spec.FaithfulCopy || !slices.ContainsFunc(r.claim.Spec.Outputs(), isBackup) {
		return nil
	}

	config, err := r.source.readConfig(ctx, r.name)
	if isDenied(err) {
		r.claim.Log.Warn("kafka: can't read the settings of the topic, so a restore will keep its records forever (allow DescribeConfigs)", "topic", r.name, logging.Surprise)
		config, err = kafkatopic.Settings{kafkatopic.RetentionTime: kafkatopic.Forever}, nil
	}

	r.settings = storedSettings{config.Encode(), time.Now()}
	return err
}

// refreshStoredSettings lets the fetched records have the current settings. If those can't be read, the records
// get the earlier ones: a backup must not stop for them.
func (r *reader) refreshStoredSettings(ctx context.Context) {
	if r.settings.readAt.IsZero() || time.Since(r.settings.readAt) < storedSettingsAge {
		return
	}

	before := r.settings.text
	if shared, ok := r.source.storedSettings.Load(r.name); ok && shared.(storedSettings).readAt.After(r.settings.readAt) {
		r.settings = shared.(storedSettings)
	}

	if time.Since(r.settings.readAt) >= storedSettingsAge+4*wait.Rest(r.source.countReaders()) {
		ctx, cancel := context.WithTimeout(ctx, storedSettingsWait)
		defer cancel()

		if config, err := r.source.readConfig(ctx, r.name); err == nil {
			r.settings.text = config.Encode()
		}

		r.settings.readAt = time.Now()
		r.source.storedSettings.Store(r.name, r.settings)
	}

	if r.settings.text != before {
		r.ownBytes = r.measureOwnMetadata()
	}
}
