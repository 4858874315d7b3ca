package pipeline

import (
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/typed/wire"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// hintAtRegistry adds a hint to the error of a record that has the format of a schema registry.
func (r *refuser) hintAtRegistry(err error, looksEncoded bool) error {
	if !looksEncoded || r.Claim.Spec.HasCodec() {
		return err
	}

	return fmt.Errorf("%w (%s)", err, wire.Hint)
}

// warnEncoded warns once for each partition if such records would be stored as they are. Between brokers
// that is intended. It looks only at the first message of a batch.
func (r *run) warnEncoded(batch *message.Batch) {
	if batch.Len() == 0 || !wire.LooksEncoded(batch, 0) || r.Stats.hasSeenEncoded.Swap(true) {
		return
	}

	stores := slices.ContainsFunc(r.Claim.Spec.Outputs(), func(leg route.OutputLeg) bool {
		output := leg.Endpoint.SinkCapabilities()
		return !output.Faithful && !output.Discards && !output.Typed
	})
	if stores && !r.Claim.Spec.HasCodec() {
		r.Claim.Log.Warn(wire.Hint, logging.Surprise)
	}
}
