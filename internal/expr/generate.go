package expr

import (
	"errors"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/mqbridge/mqb/message/envelope"
)

// generator appends the value of a ${gen:…} token for the record with this number.
type generator func(dst []byte, record int64) []byte

// newGenerator compiles the name after "gen:". No two counters of a template produce the same number.
func (t *Template) newGenerator(name string) (generator, error) {
	if name == "counter" {
		own := t.counters
		t.counters++
		return func(dst []byte, record int64) []byte { return strconv.AppendInt(dst, record*t.counters+own, 10) }, nil
	}

	t.isRandom = true
	switch name {
	case "now":
		return func(dst []byte, _ int64) []byte { return time.Now().UTC().AppendFormat(dst, time.RFC3339) }, nil
	case "timestamp":
		return func(dst []byte, _ int64) []byte { return strconv.AppendInt(dst, time.Now().UnixMilli(), 10) }, nil
	case "uuid":
		return appendUUID, nil
	}

	bounds, ok := strings.CutPrefix(name, "random(")
	low, high, two := strings.Cut(strings.TrimSuffix(bounds, ")"), ",")
	from, errLow := strconv.ParseInt(strings.TrimSpace(low), 10, 64)
	to, errHigh := strconv.ParseInt(strings.TrimSpace(high), 10, 64)
	if !ok || !two || errLow != nil || errHigh != nil || from > to || to-from < 0 {
		return nil, errors.New("use counter, now, timestamp, uuid or random(1,100)")
	}

	return func(dst []byte, _ int64) []byte {
		return strconv.AppendInt(dst, from+int64(rand.Uint64N(uint64(to-from)+1)), 10) // #nosec G404 -- not for secrets
	}, nil
}

// appendUUID appends a UUID of version 7. Such ids sort by time.
func appendUUID(dst []byte, _ int64) []byte {
	id := uuid.Must(uuid.NewV7()) // crypto/rand never fails
	return envelope.AppendUUID(dst, id[:])
}
