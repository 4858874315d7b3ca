package steppath

import (
	"log/slog"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/route"
)

// TombstoneRule is the config of a step that says what becomes of tombstones.
type TombstoneRule interface {
	// DecidesTombstones does nothing. It marks the type.
	DecidesTombstones()
}

// TombstoneWarning tells of the first tombstone that passes a condition on payloads. A route that leaves out bad
// records may count on the condition to refuse it, and the tombstone may delete the key of another writer.
// It is safe for concurrent use.
type TombstoneWarning struct {
	step string
	once sync.Once
}

// NewTombstoneWarning returns the warning of the step with a config. It is nil if the route stops at bad records,
// or has a TombstoneRule on each path through the step.
func NewTombstoneWarning(spec *route.Spec, config any, name string) *TombstoneWarning {
	lacksRule := func(path Path) bool {
		return !slices.ContainsFunc(slices.Concat(path.Before, path.After), func(step Step) bool {
			_, isRule := step.Config.(TombstoneRule)
			return isRule
		})
	}

	if spec.OnError != route.OnErrorDrop && !spec.HasAnyDLQ() || !slices.ContainsFunc(Through(spec, config), lacksRule) {
		return nil
	}

	return &TombstoneWarning{step: name}
}

// Warn logs the warning once. w and log may be nil.
func (w *TombstoneWarning) Warn(log *slog.Logger) {
	if w == nil || log == nil {
		return
	}

	w.once.Do(func() {
		log.Warn("a tombstone has passed the "+w.step+", since it has no payload to test: it may delete its key in the output "+
			"("+remedy.TombstonePassed()+")", logging.Surprise)
	})
}
