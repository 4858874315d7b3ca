package parts

import (
	"fmt"
	"hash/crc32"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/message"
)

// PreviewPlace is a Place that builds before the first release could write to.
type PreviewPlace interface {
	// IsPreview reports whether such a build wrote the position of a promise.
	IsPreview(end message.Position) bool
}

// previewCheck recognizes a part that an earlier build promised. Those builds wrote other message ids
// or CSV cells, so the same records now have another digest. The check encodes the promised records
// again in the old ways, and so still notices a changed input.
type previewCheck struct {
	promise  checkpoint.Intent
	encoders []*format.Encoder
	crcs     []uint32 // for each encoder
	buffer   []byte
}

// startPreviewCheck begins the check of a new part, if that may be the promised one.
func (w *writer) startPreviewCheck() error {
	w.preview = nil
	if len(w.claim.Record.Intents) == 0 || w.hasSealed {
		return nil
	}

	encoder, err := format.NewPreviewEncoder(w.options.Format, w.claim)
	if err != nil {
		return err
	}

	encoders := []*format.Encoder{encoder}
	if w.options.Format.Name() == format.CSV {
		if encoder, err = format.NewFirstReleaseEncoder(w.options.Format, w.claim); err != nil {
			return err
		}

		encoders = append(encoders, encoder)
	}

	w.preview = &previewCheck{promise: w.claim.Record.Intents[0], encoders: encoders, crcs: make([]uint32, len(encoders))}
	return nil
}

func (c *previewCheck) addMessages(b *message.Batch, i, j int) {
	if c == nil || b.Msg(i).Ordinal > c.promise.Last {
		return
	}

	for k, encoder := range c.encoders {
		c.buffer, _ = encoder.Append(c.buffer[:0], b, i, j) // a refused message changes the digest
		c.crcs[k] = crc32.Update(c.crcs[k], castagnoli, c.buffer)
	}
}

// digestOf returns the digest of a sealed part. If the part keeps the promise of an early build,
// that is the promised digest.
func (w *writer) digestOf(name string, sp *spool) string {
	digest, check := formatDigest(sp.crc), w.preview
	w.preview, w.hasSealed = nil, true
	if check == nil || check.promise.Name != name || check.promise.Digest == digest {
		return digest
	}

	for _, crc := range check.crcs {
		if formatDigest(crc) == check.promise.Digest {
			return check.promise.Digest
		}
	}

	// The results that middlewares had before the first release can't be made again. The caller still
	// compares the number of records.
	spec := w.claim.Spec
	place, ok := w.place.(PreviewPlace)
	if !ok || len(spec.Input.Middlewares)+len(spec.Output.Middlewares) == 0 || !place.IsPreview(check.promise.End) {
		return digest
	}

	if w.claim.Log != nil {
		w.claim.Log.Warn("an earlier build promised part "+name+" with other content: it gets the present results of the steps", logging.Surprise)
	}

	return check.promise.Digest
}

func formatDigest(crc uint32) string { return fmt.Sprintf("crc32c:%08x", crc) }
