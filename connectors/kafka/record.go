package kafka

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// headerID contains the id of a message. It stays the same for repeated writes, so readers can remove
// duplicates. A message without an id gets one of idBytes.
const headerID = route.MessageIDKey

const idBytes = 16

var empty = []byte{}

// makeRecords creates the records. They share the memory of the batch.
func (w *writer) makeRecords(b *message.Batch, i, j int) {
	n := j - i
	ownHeaderBytes := idBytes
	if w.origin != nil {
		ownHeaderBytes = originBytes
	}

	w.records = message.Grow(w.budget, w.records[:0], n)[:n]
	w.headers = message.Grow(w.budget, w.headers[:0], estimateHeaders(b, i, j)+n*len(w.sink.config.Headers.Map()))
	w.ids = message.Grow(w.budget, w.ids[:0], n*ownHeaderBytes)
	w.keys = message.Grow(w.budget, w.keys[:0], 1) // an empty key is not nil

	now := w.sink.now()
	for k := range w.records {
		w.records[k] = kgo.Record{Timestamp: now}
		if err := w.makeRecord(&w.records[k], b, i+k); err != nil {
			w.refuse(&w.records[k], err)
		}
	}
}

// estimateHeaders returns about how many headers the messages give, with one of our own for each. It assumes that all have
// as much metadata about their source as the first one.
func estimateHeaders(b *message.Batch, i, j int) (count int) {
	leftOut := 0
	for pair := 0; i < j && pair < b.MetaLen(i); pair++ {
		if name, _ := b.MetaAt(i, pair); isAboutSource(name) {
			leftOut++
		}
	}

	for m := i; m < j; m++ {
		count += max(b.MetaLen(m)-leftOut, 0) + 1
	}

	return count
}

func isAboutSource(name []byte) bool {
	return len(name) >= len(metaSource) && string(name[:len(metaSource)]) == metaSource
}

// refuse lets a record fail without sending it.
func (w *writer) refuse(r *kgo.Record, err error) { r.Topic, w.failed[r] = "", err }

func isRefused(r *kgo.Record) bool { return r.Topic == "" }

func (w *writer) makeRecord(r *kgo.Record, b *message.Batch, m int) (err error) {
	from := len(w.headers)
	isTombstone := w.addMetadata(b, m)
	if err := w.addConfiguredHeaders(b, m); err != nil {
		return err
	}

	var id []byte
	if !w.sink.isFaithful {
		id = w.ensureID(from, b, m)
	} else if w.sink.config.FollowsGroups() {
		w.addOrigin(from, b.Msg(m).Ordinal)
	}

	r.Headers = w.headers[from:len(w.headers):len(w.headers)]
	r.Value = b.Payload(m)
	switch {
	case len(r.Value) > 0:
	case isTombstone:
		r.Value = nil
	default:
		r.Value = empty
	}

	if r.Key, err = w.recordKey(b, m, id); err != nil {
		return err
	}

	if err := w.choosePartition(r, b, m); err != nil {
		return err
	}

	r.Topic, err = w.recordTopic(b, m)
	return err
}

// addMetadata adds the metadata of a message to the headers, except for the names of the setting headers.
func (w *writer) addMetadata(b *message.Batch, m int) (isTombstone bool) {
	var nulls nullHeaders
	if w.sink.isFaithful {
		nulls, _ = b.Meta(m, propertyNullHeaders)
	}

	for pair := range b.MetaLen(m) {
		name, value := b.MetaAt(m, pair)
		switch {
		case string(name) == metaTombstone:
			isTombstone = true
			continue
		case isAboutSource(name):
			continue // it describes this hop, and would mislead the next one
		case nulls.next() && len(value) == 0:
			value = nil
		}

		if _, isReplaced := w.sink.config.Headers.Map()[string(name)]; !isReplaced {
			w.headers = append(w.headers, kgo.RecordHeader{Key: w.headerName(name), Value: value})
		}
	}

	return isTombstone
}

func (w *writer) addConfiguredHeaders(b *message.Batch, m int) error {
	count := len(w.sink.config.Headers.Map())
	if count == 0 {
		return nil
	}

	pairs, err := w.metadata.Of(b, m)
	if err != nil {
		return err
	}

	for _, pair := range pairs[len(pairs)-count:] {
		w.headers = append(w.headers, kgo.RecordHeader{Key: w.headerName(pair.Name), Value: pair.Value})
	}

	return nil
}

// ensureID returns the id among the headers from index from on, or adds one. It removes empty ids, by
// which readers would take all such messages for one.
func (w *writer) ensureID(from int, b *message.Batch, m int) (id []byte) {
	kept := w.headers[:from]
	for _, header := range w.headers[from:] {
		if header.Key == headerID {
			if len(header.Value) == 0 {
				continue
			}

			id = header.Value
		}

		kept = append(kept, header)
	}

	if id == nil {
		generated := route.MessageID(b, m, w.identity)
		w.ids = append(w.ids, generated[:]...)
		id = w.ids[len(w.ids)-idBytes : len(w.ids) : len(w.ids)]
		kept = append(kept, kgo.RecordHeader{Key: headerID, Value: id})
	}

	w.headers = kept
	return id
}

// recordKey returns what partition_key selects, else the key of the message, else its id. In a faithful
// copy, a message without a key gets none.
func (w *writer) recordKey(b *message.Batch, m int, id []byte) (key []byte, err error) {
	if w.sink.key != nil {
		from := len(w.keys)
		w.keys, err = w.sink.key.Append(w.keys, b, m, w.identity)
		return w.keys[from:len(w.keys):len(w.keys)], err
	}

	if name := w.sink.config.PartitionKey; name != "" {
		if value, ok := b.Meta(m, name); ok {
			return value, nil
		}
	}

	if key := b.Key(m); key != nil || w.sink.isFaithful {
		return key, nil
	}

	if value, ok := b.Meta(m, route.IDKey); ok {
		return value, nil
	}

	return id, nil
}

// maxNames bounds the header names that are kept.
const maxNames = 1000

// headerName returns the name of a header as a string that all records share.
func (w *writer) headerName(b []byte) string {
	if s, ok := w.names[string(b)]; ok {
		return s
	}

	if len(w.names) >= maxNames {
		clear(w.names)
	}

	s := string(b)
	w.names[s] = s
	return s
}

// releaseBatch removes all references to the batch.
func (w *writer) releaseBatch() {
	for k := 0; len(w.failed) > 0 && k < len(w.records); k++ {
		delete(w.failed, &w.records[k])
	}

	clear(w.records)
	clear(w.headers[:cap(w.headers)])
	w.records, w.headers = message.Recycle(w.budget, w.records), message.Recycle(w.budget, w.headers)
	w.ids, w.keys = message.Recycle(w.budget, w.ids), message.Recycle(w.budget, w.keys)
	w.metadata.Reset()
}
