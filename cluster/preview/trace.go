package preview

import (
	"hash/maphash"
	"strings"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/message"
)

// Limits of a preview with Options.Trace (invariant 8).
const (
	maxReadBytes  = 8 << 20
	maxValueBytes = 16 << 10
	// maxTraceBytes limits all steps together, and so does maxBeforeBytes for the records as they were read.
	maxTraceBytes, maxBeforeBytes = 640 << 10, 320 << 10
	// overheadBytes is what a step or an item of metadata costs besides its texts.
	overheadBytes = 64
)

// Step is what one step does with a message. By is its type. Only a message that passes has After.
type Step struct {
	Result
	Kind actors.StepKind
	// Changed is true if After differs from the message that the step got.
	Changed bool
}

// fingerprint identifies the content of a message of one record.
type fingerprint struct {
	ordinal int64
	hash    uint64
}

var fingerprintSeed = maphash.MakeSeed()

func fingerprintOf(batch *message.Batch, i int) fingerprint {
	hash := maphash.Bytes(fingerprintSeed, batch.Payload(i)) + 3*maphash.Bytes(fingerprintSeed, batch.Key(i))
	for j := range batch.MetaLen(i) { // in any order
		name, value := batch.MetaAt(i, j)
		hash += maphash.Comparable(fingerprintSeed, [2]string{string(name), string(value)})
	}

	return fingerprint{batch.Msg(i).Ordinal, hash}
}

// fingerprints returns nil without Options.Trace.
func (p *previewer) fingerprints(batch *message.Batch) map[fingerprint]bool {
	if !p.Trace {
		return nil
	}

	all := make(map[fingerprint]bool, batch.Len())
	for i := range batch.Len() {
		all[fingerprintOf(batch, i)] = true
	}

	return all
}

// tracePassed adds a step for each message that has passed a middleware. before has those that it got.
func (p *partitionPreview) tracePassed(batch *message.Batch, result Result, before map[fingerprint]bool) {
	if !p.Trace {
		return
	}

	for i := range batch.Len() {
		result.After = newMessage(batch, i)
		p.addStep(batch.Msg(i).Ordinal, Step{Result: result, Kind: actors.StepMiddleware, Changed: !before[fingerprintOf(batch, i)]})
	}
}

// addStep adds a step to a record, as long as there is room.
func (p *partitionPreview) addStep(ordinal int64, step Step) {
	record := p.records[ordinal]
	if record == nil {
		return
	}

	if p.traceRoom <= 0 {
		p.note("some steps are left out, because the records are too large (ask for fewer)")
		return
	}

	p.traceRoom -= overheadBytes
	step.Reason = string(takeRoom(Bytes(p.spec.MaskText(step.Reason)), &p.traceRoom))
	if step.Outcome != Passed {
		step.After = nil
	} else {
		p.hideSecrets(step.After, record)
		step.After.shorten(&p.traceRoom)
	}

	record.Steps = append(record.Steps, step)
}

// hideSecrets masks the secrets of the route that steps have put into a message, such as a token in a header.
// It leaves values that the input has sent like this, since a mask there would give the secret away.
func (p *previewer) hideSecrets(m *Message, record *Record) {
	hide := func(value, read Bytes) Bytes {
		if value == read {
			return value
		}

		return Bytes(p.spec.MaskSecrets(string(value)))
	}

	m.Payload, m.Key = hide(m.Payload, record.Before.Payload), hide(m.Key, record.Before.Key)
	m.Size = len(m.Payload)
	for name, value := range m.Metadata {
		m.Metadata[name] = hide(value, record.Before.Metadata[name])
	}
}

// shorten cuts long values, and all that exceeds room. It subtracts what is left of the message from room.
func (m *Message) shorten(room *int) {
	m.Payload, m.Key = takeRoom(m.Payload, room), takeRoom(m.Key, room)
	for name, value := range m.Metadata {
		if cost := overheadBytes + len(name); cost > *room {
			delete(m.Metadata, name)
		} else {
			*room -= cost
			m.Metadata[name] = takeRoom(value, room)
		}
	}
}

func takeRoom(value Bytes, room *int) Bytes {
	start := value.Start(max(0, min(maxValueBytes, *room)))
	*room -= len(start)
	return Bytes(strings.Clone(string(start))) // frees the rest
}
