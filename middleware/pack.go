package middleware

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func packType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "pack",
			NewConfig: func() any { return new(PackConfig) },
			Capabilities: func(any) route.MiddlewareCapabilities {
				return route.MiddlewareCapabilities{Shape: route.ShapeMap, Edits: true, Varies: true, Packs: true, Binary: true, Pure: true} // a replay may group messages differently
			},
			Output: true,
		},
		New: func(config any, _ connectors.Site) (connectors.Stage, error) {
			return packStage{config.(*PackConfig)}, nil
		},
	}
}

func unpackType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "unpack",
			NewConfig: func() any { return new(UnpackConfig) },
			Capabilities: func(any) route.MiddlewareCapabilities {
				return route.MiddlewareCapabilities{Shape: route.ShapeSplit, Edits: true, ReplaySame: true, Pure: true}
			},
			Input: true,
		},
		NeedsPayload: func(config any) bool { return config.(*UnpackConfig).OnError != "drop" },
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			return unpackStage{config.(*UnpackConfig), site.OnError == route.OnErrorStop}, nil
		},
	}
}

const formatBenthos = "benthos_binary"

// PackConfig configures pack.
type PackConfig struct {
	Format        string      `yaml:"format" default:"mqb" enum:"mqb|benthos_binary" doc:"mqb: with metadata and ids, as in mq-bridge. benthos_binary: only payloads, as in the archive of Redpanda Connect."`
	MaxMessages   int         `yaml:"max_messages" default:"1000" min:"1" max:"1000000" doc:"Maximum number of messages in a packed message."`
	MaxBytes      route.Bytes `yaml:"max_bytes" default:"4194304" min:"1" max:"1GiB" doc:"Maximum total size of the messages in a packed message. A larger message is packed alone."`
	DropMessageID bool        `yaml:"drop_message_id" default:"false" doc:"Leave out the ids, which take 16 bytes each."`
}

// Summary implements route.Summarizer.
func (*PackConfig) Summary() string {
	return "Puts the messages of a batch into one, for brokers that charge or work per message. `unpack` takes them apart again. The packed message has no metadata but `mqb.pack.count` and its own id. To compress it, list `compression` after `pack` in `steps`."
}

// UnpackConfig configures unpack.
type UnpackConfig struct {
	Format      string `yaml:"format" default:"mqb" enum:"mqb|benthos_binary" doc:"The format of pack."`
	MaxMessages int    `yaml:"max_messages" default:"1000000" min:"1" max:"10000000" doc:"Refuse messages that contain more."`
	OnError     string `yaml:"on_error" default:"fail" enum:"fail|drop" doc:"If a message isn't packed, or damaged. fail: the route's on_error applies. drop: skip and count it."`
}

// Summary implements route.Summarizer.
func (*UnpackConfig) Summary() string {
	return "Takes apart the messages that `pack` has put together. The source is told when all of them are done. If one of them stops the route, all are read again. List `compression` before `unpack` in `steps`."
}

// The head of format mqb: magic, version and flags. Then follow the number of messages and each
// message: its id, its payload and its metadata. Numbers are varints.
const (
	packMagic    = "MQB1\x01\x00"
	packMetadata = 1 // flags
	packIDs      = 2
)

type packStage struct{ config *PackConfig }

// Open implements connectors.Stage.
func (s packStage) Open(_ context.Context, claim connectors.Claim) (connectors.Middleware, error) {
	return &pack{config: s.config, identity: claim.Identity(), out: message.NewBatch()}, nil
}

func (packStage) Close() error { return nil }

// pack is used by one worker.
type pack struct {
	config   *PackConfig
	identity message.Identity
	out      *message.Batch
	body     []byte // of the message that is being packed
	packed   []byte

	hasMetadata bool // in this batch
}

// Process replaces the messages by packed ones. Each of them has the number of its last message,
// so that the position moves past all of them together.
func (m *pack) Process(_ context.Context, b *message.Batch) error {
	m.out.Clear()
	m.hasMetadata = anyPackedMetadata(b)
	count := 0
	for i := range b.Len() {
		size := len(m.body)
		m.appendMessage(b, i)
		if count == m.config.MaxMessages || count > 0 && len(m.body) > int(m.config.MaxBytes) {
			m.closePacked(b, i-1, count, size)
			count = 0
		}

		count++
	}

	if count > 0 {
		m.closePacked(b, b.Len()-1, count, len(m.body))
	}

	b.Exchange(m.out)
	if m.out.Bytes() > maxSpareBytes {
		m.out, m.body, m.packed = message.NewBatch(), nil, nil
	}

	return nil
}

// addID gives the packed message that ends at message i an id that depends on its content. After a
// failure, one with more records may end there, and an output must not drop it as a repeat.
// Some outputs take the id from the metadata, and others derive it from the number of the part.
func (m *pack) addID(b *message.Batch, i int) {
	var text [20]byte
	part, _ := b.Meta(i, route.PartKey)
	m.out.AddMeta(route.PartKey, strconv.AppendUint(text[:0], xxh3.HashSeed(m.packed, xxh3.Hash(part))>>1, 10))

	id := route.MessageID(m.out, m.out.Len()-1, m.identity)
	m.out.AddMeta(route.MessageIDKey, base64.URLEncoding.AppendEncode(text[:0], id[:12])) // Kafka needs 16 bytes, others text
}

// markSplitRecord handles a packed message that ends at message i, if further messages of that
// record follow. Writing it must not move the position past the record.
func markSplitRecord(b *message.Batch, i int) {
	if b.Limit == nil && i+1 < b.Len() && b.Msg(i+1).Ordinal == b.Msg(i).Ordinal {
		before := b.PositionAfter(i)
		b.Limit = &before
	}
}

// closePacked turns the first size bytes of the body into a packed message that ends at message i.
func (m *pack) closePacked(b *message.Batch, i, count, size int) {
	m.packed = append(m.appendHead(m.packed[:0], count), m.body[:size]...)
	m.out.Append(m.packed, b.Msg(i).Ordinal, b.Msg(i).Next)
	m.out.CopyTime(b, i)
	m.out.AddMeta("mqb.pack.count", strconv.AppendInt(nil, int64(count), 10))
	m.addID(b, i)
	markSplitRecord(b, i)
	m.body = slices.Delete(m.body, 0, size)
}

func isPackedMetadata(name []byte) bool {
	return !strings.HasPrefix(string(name), route.SourcePrefix) && string(name) != route.MessageIDKey
}

func anyPackedMetadata(b *message.Batch) bool {
	for i := range b.Len() {
		for j := range b.MetaLen(i) {
			if name, _ := b.MetaAt(i, j); isPackedMetadata(name) {
				return true
			}
		}
	}

	return false
}

func (m *pack) appendHead(dst []byte, count int) []byte {
	if m.config.Format == formatBenthos {
		return binary.BigEndian.AppendUint32(dst, uint32(count))
	}

	flags := byte(packMetadata | packIDs)
	if m.config.DropMessageID {
		flags = packMetadata
	}

	if !m.hasMetadata {
		flags &^= packMetadata
	}

	return binary.AppendUvarint(append(append(dst, packMagic...), flags, 0), uint64(count))
}

func (m *pack) appendMessage(b *message.Batch, i int) {
	payload := b.Payload(i)
	if m.config.Format == formatBenthos {
		m.body = append(binary.BigEndian.AppendUint32(m.body, uint32(len(payload))), payload...)
		return
	}

	if !m.config.DropMessageID {
		id := route.StableID(b, i, m.identity)
		slices.Reverse(id[:])
		m.body = append(m.body, id[:]...)
	}

	m.body = appendBytes(m.body, payload)
	if !m.hasMetadata {
		return
	}

	own := make([][2][]byte, 0, b.MetaLen(i))
	for j := range b.MetaLen(i) {
		name, value := b.MetaAt(i, j)
		if isPackedMetadata(name) {
			own = append(own, [2][]byte{name, value})
		}
	}

	m.body = binary.AppendUvarint(m.body, uint64(len(own)))
	for _, pair := range own {
		m.body = appendBytes(appendBytes(m.body, pair[0]), pair[1])
	}
}

func appendBytes(dst, text []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(text))), text...)
}

func (*pack) Close() error { return nil }

type unpackStage struct {
	config *UnpackConfig
	stop   bool
}

// Open implements connectors.Stage.
func (s unpackStage) Open(_ context.Context, claim connectors.Claim) (connectors.Middleware, error) {
	return &unpack{config: s.config, stop: s.stop, identity: claim.Identity(), out: message.NewBatch()}, nil
}

func (unpackStage) Close() error { return nil }

// unpack is used by one worker.
type unpack struct {
	growth.Meter
	config   *UnpackConfig
	stop     bool // the route stops at a bad record; see filter
	identity message.Identity
	out      *message.Batch
}

// Process replaces packed messages by what they contain. The parts of a message have its
// ordinal, so that the position moves past all of them together.
func (m *unpack) Process(_ context.Context, b *message.Batch) error {
	m.out.Clear()
	var bad connectors.RowsError
	var drop []int
	for i := range b.Len() {
		if m.stop && bad.Rows != nil || m.Postpones(b, i, m.out.Bytes()) {
			m.out.AppendFrom(b, i)
			continue
		}

		before := m.out.Len()
		err := m.takeApart(b, i)
		if m.out.Bytes() > maxBatchBytes {
			m.out = message.NewBatch()
			return connectors.Permanent(fmt.Errorf("unpack: the messages of a batch have more than %d MiB", maxBatchBytes>>20), "a smaller batch_size")
		}

		if err == nil {
			continue
		}

		m.out.Truncate(before)
		if m.config.OnError == "drop" {
			drop = append(drop, before)
		} else {
			bad.Add(before, fmt.Errorf("unpack: %w", err))
		}

		m.out.AppendFrom(b, i)
	}

	b.Exchange(m.out)
	b.DropRows(drop)
	if m.out.Bytes() > maxSpareBytes {
		m.out = message.NewBatch()
	}

	return bad.AsError()
}

var errNotPacked = errors.New("the message is not packed, or in another format")

// takeApart appends the messages in message i to the output.
func (m *unpack) takeApart(b *message.Batch, i int) error {
	r := packReader{rest: b.Payload(i)}
	var flags byte
	count := uint64(0)
	if m.config.Format == formatBenthos {
		count = uint64(r.uint32())
	} else {
		head := r.take(len(packMagic) + 2)
		if r.isBroken || string(head[:len(packMagic)]) != packMagic || head[len(packMagic)]&^(packMetadata|packIDs) != 0 || head[len(packMagic)+1] != 0 {
			return errNotPacked
		}

		flags, count = head[len(packMagic)], r.uvarint()
	}

	if count > uint64(m.config.MaxMessages) {
		return fmt.Errorf("the message contains %d messages, more than max_messages", count)
	}

	record := b.Msg(i)
	own := message.Identity(m.identity.AppendRecord(nil, record.Ordinal))
	if id, _ := b.Meta(i, route.MessageIDKey); len(id) > 0 {
		own = message.Identity(id) // a queue delivers the message again with another number
	}

	for part := range int64(count) {
		id := own.MessageID(part)
		if flags&packIDs != 0 {
			copy(id[:], r.take(len(id)))
			slices.Reverse(id[:])
		}

		payload := []byte(nil)
		if m.config.Format == formatBenthos {
			payload = r.take(int(r.uint32()))
		} else {
			payload = r.take(int(r.uvarint()))
		}

		m.out.Append(payload, record.Ordinal, record.Next)
		m.out.CopyTime(b, i)
		m.out.AddMeta(route.MessageIDKey, id[:])
		m.out.AddMeta(route.PartKey, strconv.AppendInt(nil, part, 10))
		if flags&packMetadata != 0 {
			for range r.uvarint() {
				name := r.take(int(r.uvarint()))
				value := r.take(int(r.uvarint()))
				if r.isBroken {
					break
				}

				if !strings.HasPrefix(string(name), route.SourcePrefix) {
					m.out.AddMeta(string(name), value)
				}
			}
		}

		if r.isBroken {
			return errors.New("the message is cut off or damaged")
		}

		if m.out.Bytes() > maxBatchBytes {
			return nil // Process refuses the batch
		}
	}

	if r.isBroken || len(r.rest) > 0 {
		return errNotPacked
	}

	return nil
}

// packReader reads a packed message. After an error it returns nothing.
type packReader struct {
	rest     []byte
	isBroken bool
}

func (r *packReader) take(n int) []byte {
	if n < 0 || n > len(r.rest) {
		r.isBroken, r.rest = true, nil
		return nil
	}

	taken := r.rest[:n]
	r.rest = r.rest[n:]
	return taken
}

func (r *packReader) uvarint() uint64 {
	n, size := binary.Uvarint(r.rest)
	if size <= 0 || n > 1<<32 {
		r.isBroken, r.rest = true, nil
		return 0
	}

	r.rest = r.rest[size:]
	return n
}

func (r *packReader) uint32() uint32 {
	if text := r.take(4); text != nil {
		return binary.BigEndian.Uint32(text)
	}

	return 0
}

func (*unpack) Close() error { return nil }
