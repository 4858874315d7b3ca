package format

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"hash/fnv"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/message/envelope"
)

// NewPreviewEncoder returns an Encoder that writes the bytes of builds before the first release.
// It is for checking the digest of a part that such a build promised.
func NewPreviewEncoder(cfg Config, claim connectors.Claim) (*Encoder, error) {
	claim.Log, claim.Dropped = nil, nil
	e, err := NewEncoder(cfg, claim)
	if err != nil {
		return nil, err
	}

	seed := fnv.New64a()
	seed.Write([]byte(claim.RouteUID + "\x00" + claim.Series + "\x00" + claim.Partition.ID + "\x00"))
	e.previewSeed = seed.Sum(nil)
	if e.csv != nil {
		e.csv.flatten, e.csv.version = cfg.CSV.Nested == "flatten", csvPreview
	}

	return e, nil
}

// NewFirstReleaseEncoder is like NewPreviewEncoder for the first release, which wrote other csv cells.
func NewFirstReleaseEncoder(cfg Config, claim connectors.Claim) (*Encoder, error) {
	claim.Log, claim.Dropped = nil, nil
	e, err := NewEncoder(cfg, claim)
	if err == nil && e.csv != nil {
		e.csv.version = csvFirstRelease
	}

	return e, err
}

// appendPreviewEnvelope differs from envelope.Append in the id, and writes all bytes as base64.
func (e *Encoder) appendPreviewEnvelope(dst []byte, b *message.Batch, m int) []byte {
	var id [16]byte
	copy(id[:], e.previewSeed)
	binary.BigEndian.PutUint64(id[8:], uint64(b.Msg(m).Ordinal))
	e.idText = envelope.AppendUUID(e.idText[:0], id[:])

	start, payload := len(dst), b.Payload(m)
	if e.format != JSON || jsontext.Valid(payload) {
		return append(envelope.Append(dst, b, m, e.idText, e.format == JSON, false), e.delimiter...)
	}

	// Replace the array of bytes, and the metadata that marks it.
	const marker = `,"metadata":{"` + envelope.BytesKey + `":"1"`
	dst = envelope.Append(dst, b, m, e.idText, true, false)
	head, rest, _ := bytes.Cut(bytes.Clone(dst[start:]), []byte(`,"payload":[`))
	_, metadata, _ := bytes.Cut(rest, []byte(marker))

	dst = append(append(dst[:start], head...), `,"payload_base64":"`...)
	dst = append(base64.StdEncoding.AppendEncode(dst, payload), '"')
	if metadata[0] == ',' {
		dst = append(dst, `,"metadata":{`...)
	}

	return append(append(dst, metadata[1:]...), e.delimiter...)
}
