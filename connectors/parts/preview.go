package parts

import (
	"fmt"
	"hash/crc32"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/internal/logging"
	"github.com/mqbridge/mqb/message"
)

// PreviewPlace is a Place that builds before the first release could write to.
type PreviewPlace interface {
	// IsPreview reports whether such a build wrote the position of a promise.
	IsPreview(end message.Position) bool
}

// previewCheck recognizes a part that a build before the first release promised. Those builds wrote
// other message ids and CSV cells, so the same records now have another digest. The check encodes
// the promised records a second time in the old way, and so still notices a changed input.
type previewCheck struct {
	promise checkpoint.Intent
	encoder *format.Encoder
	buffer  []byte
	crc     uint32
}

// startPreviewCheck begins the check of a new part, if that may be the promised one.
func (w *writer) startPreviewCheck() error {
	w.preview = nil
	if len(w.claim.Record.Intents) == 0 || w.hasSealed {
		return nil
	}

	encoder, err := format.NewPreviewEncoder(w.options.Format, w.claim)
	if err == nil {
		w.preview = &previewCheck{promise: w.claim.Record.Intents[0], encoder: encoder}
	}

	return err
}

func (c *previewCheck) addMessages(b *message.Batch, i, j int) {
	if c == nil || b.Msg(i).Ordinal > c.promise.Last {
		return
	}

	c.buffer, _ = c.encoder.Append(c.buffer[:0], b, i, j) // a refused message changes the digest
	c.crc = crc32.Update(c.crc, castagnoli, c.buffer)
}

// digestOf returns the digest of a sealed part. If the part keeps the promise of an early build,
// that is the promised digest.
func (w *writer) digestOf(name string, sp *spool) string {
	digest, check := formatDigest(sp.crc), w.preview
	w.preview, w.hasSealed = nil, true
	if check == nil || check.promise.Name != name || check.promise.Digest == digest {
		return digest
	}

	if formatDigest(check.crc) == check.promise.Digest {
		return check.promise.Digest
	}

	// The results that middlewares had in those builds can't be made again. The caller still
	// compares the number of records.
	spec := w.claim.Spec
	place, ok := w.place.(PreviewPlace)
	if !ok || len(spec.Input.Middlewares)+len(spec.Output.Middlewares) == 0 || !place.IsPreview(check.promise.End) {
		return digest
	}

	if w.claim.Log != nil {
		w.claim.Log.Warn("an earlier build promised part "+name+" with other content: it gets the present results of the middlewares", logging.Surprise)
	}

	return check.promise.Digest
}

func formatDigest(crc uint32) string { return fmt.Sprintf("crc32c:%08x", crc) }
