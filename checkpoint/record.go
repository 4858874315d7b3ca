package checkpoint

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/mqbridge/mqb/internal/lib/stateformat"
)

// recordVersion is the version of the record format.
const recordVersion = 1

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// The checksum is the last field and covers all bytes before it. A record with fields
// of a later release therefore still verifies. Stores must keep the bytes unchanged, so
// a jsonb column, which reorders them, would not do.
const (
	crcPrefix = `,"crc":"crc32c:`
	crcBytes  = len(crcPrefix) + 8 + len(`"}`)
)

// Encode returns rec as the bytes that a store keeps, or ErrTooLarge.
func Encode(rec Record) ([]byte, error) {
	rec.V = recordVersion
	body, err := json.Marshal(rec)
	if err != nil {
		return nil, fmt.Errorf("encode checkpoint record: %w", err)
	}

	body = body[:len(body)-1]
	out := fmt.Appendf(body, `%s%08x"}`, crcPrefix, crc32.Checksum(body, castagnoli))
	if len(out) > MaxRecordBytes {
		return nil, fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(out), MaxRecordBytes)
	}

	return out, nil
}

// EncodeSwap is Encode for the record of Store.Swap, whose version has to follow the expected one.
// Databases store the numbers as signed integers.
func EncodeSwap(key string, expected uint64, rec Record) ([]byte, error) {
	if rec.Version != expected+1 || rec.Version > math.MaxInt64 || rec.Epoch > math.MaxInt64 {
		return nil, fmt.Errorf("swap %s: version %d, epoch %d cannot follow version %d", key, rec.Version, rec.Epoch, expected)
	}

	body, err := Encode(rec)
	if err != nil {
		return nil, fmt.Errorf("swap %s: %w", key, err)
	}

	return body, nil
}

// Decode reads a record written by Encode. A torn or changed record is ErrRegressed.
// Stores must not fall back to an older record, which would deliver messages again.
func Decode(data []byte) (Record, error) {
	var rec Record
	cut := len(data) - crcBytes
	if cut < 1 || !bytes.HasPrefix(data[cut:], []byte(crcPrefix)) {
		return rec, fmt.Errorf("%w: torn record (%d bytes, no checksum)", ErrRegressed, len(data))
	}

	want := fmt.Sprintf(`%s%08x"}`, crcPrefix, crc32.Checksum(data[:cut], castagnoli))
	if string(data[cut:]) != want {
		return rec, fmt.Errorf("%w: torn record (its checksum should be %q)", ErrRegressed, want)
	}

	// The version comes first, since the fields of a newer format may have other types.
	err := json.Unmarshal(data, &rec)
	if tooNew := stateformat.Check("it", rec.V, recordVersion); tooNew != nil {
		return rec, fmt.Errorf("%w release: %w", ErrForeign, tooNew)
	}

	if err != nil {
		return rec, fmt.Errorf("%w: the record is not JSON: %w", ErrRegressed, err)
	}

	if rec.V != recordVersion {
		return rec, fmt.Errorf("%w program: it has no format version", ErrForeign)
	}

	return rec, nil
}
