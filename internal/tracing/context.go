package tracing

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"

	"github.com/mqbridge/mqb/message"
)

// The metadata of W3C Trace Context.
const (
	ParentKey = "traceparent"
	StateKey  = "tracestate"
)

const (
	parentBytes = 55
	// maxStateBytes bounds the tracestate of a span. A longer one still travels with its message.
	maxStateBytes = 512
	flagSampled   = 1
	flagRandom    = 2
)

// Context is the content of a traceparent. Without a SpanID, it stands for the start of a trace.
type Context struct {
	TraceID [16]byte
	SpanID  [8]byte
	flags   byte
}

// IsRoot reports whether the context names no span.
func (c Context) IsRoot() bool { return c.SpanID == [8]byte{} }

// parseParent reads a traceparent. Versions after 00 may have more fields.
func parseParent(text []byte) (c Context, ok bool) {
	text = bytes.Trim(text, " \t")
	if len(text) < parentBytes || text[2] != '-' || text[35] != '-' || text[52] != '-' {
		return Context{}, false
	}

	var version, flags [1]byte
	if !decodeHex(version[:], text[:2]) || !decodeHex(c.TraceID[:], text[3:35]) || !decodeHex(c.SpanID[:], text[36:52]) || !decodeHex(flags[:], text[53:55]) {
		return Context{}, false
	}

	endsWell := len(text) == parentBytes || version[0] > 0 && text[parentBytes] == '-'
	c.flags = flags[0] & (flagSampled | flagRandom)

	return c, endsWell && version[0] != 0xff && c.TraceID != [16]byte{} && !c.IsRoot()
}

// decodeHex accepts only lower case, as the standard demands.
func decodeHex(dst, text []byte) bool {
	_, err := hex.Decode(dst, text)
	return err == nil && !bytes.ContainsAny(text, "ABCDEF")
}

func (c Context) appendParent(dst []byte) []byte {
	dst = hex.AppendEncode(append(dst, "00-"...), c.TraceID[:])
	dst = hex.AppendEncode(append(dst, '-'), c.SpanID[:])

	return hex.AppendEncode(append(dst, '-'), []byte{c.flags})
}

// findMeta ignores case, because clients that treat the headers of NATS like those of HTTP write Traceparent.
func findMeta(batch *message.Batch, i int, name string) (key, value []byte) {
	for j := range batch.MetaLen(i) {
		if key, value := batch.MetaAt(i, j); len(key) == len(name) && bytes.EqualFold(key, []byte(name)) {
			return key, value
		}
	}

	return nil, nil
}

// putMeta replaces a value under the spelling that the message has.
func putMeta(batch *message.Batch, i int, name string, value []byte) {
	if key, _ := findMeta(batch, i, name); key != nil {
		name = string(key)
	}

	batch.PutMeta(i, name, value)
}

func parentOf(batch *message.Batch, i int) (Context, bool) {
	_, text := findMeta(batch, i, ParentKey)
	return parseParent(text)
}

func stateOf(batch *message.Batch, i int) string {
	if _, state := findMeta(batch, i, StateKey); len(state) <= maxStateBytes {
		return string(state)
	}

	return ""
}

// Sampler decides which records get spans.
type Sampler struct {
	// Ratio is the share of traces, from 0 to 1.
	Ratio float64
	// FollowsParent leaves the decision to the sender of a record that has a traceparent.
	FollowsParent bool
}

func (s Sampler) samples(parent Context) bool {
	if s.FollowsParent && !parent.IsRoot() {
		return parent.flags&flagSampled != 0
	}

	return binary.BigEndian.Uint64(parent.TraceID[8:])>>1 < uint64(s.Ratio*(1<<63))
}
