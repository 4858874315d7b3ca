package parts

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"hash"
	"os"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/backup"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Label is stored with a part, outside of its content.
type Label struct {
	// ID is that of the promise for which the part was created.
	ID string
	// Content is a hash of its messages. It doesn't depend on the route that wrote them.
	Content string
}

// LabelPlace is a Place that keeps labels. In any other one, a replay of a changing source isn't recognized.
type LabelPlace interface {
	Place
	// EachPart calls fn for at least the names that begin with stem, also in date folders. The
	// size is valid for those names. A name includes its folder.
	EachPart(ctx context.Context, stem string, fn func(name string, size int64) error) error
	// PublishLabeled is Publish with a label.
	PublishLabeled(ctx context.Context, spool *os.File, name string, label Label) error
	// Stat is Size with the label, which is zero if there is none.
	Stat(ctx context.Context, name string) (size int64, label Label, err error)
}

// unlabeled makes a LabelPlace of any Place.
type unlabeled struct{ Place }

func withLabels(place Place) LabelPlace {
	if labeled, ok := place.(LabelPlace); ok {
		return labeled
	}

	return unlabeled{place}
}

func (p unlabeled) EachPart(ctx context.Context, stem string, fn func(string, int64) error) error {
	return p.EachName(ctx, func(name string) (err error) {
		var size int64
		if strings.HasPrefix(name, stem) {
			if size, err = p.Size(ctx, name); err != nil {
				return err
			}
		}

		return fn(name, size)
	})
}

func (p unlabeled) PublishLabeled(ctx context.Context, spool *os.File, name string, _ Label) error {
	return p.Publish(ctx, spool, name)
}

func (p unlabeled) Stat(ctx context.Context, name string) (int64, Label, error) {
	size, err := p.Size(ctx, name)
	return size, Label{}, err
}

// contentHash hashes the messages of the open part. The bytes of the part won't do, since the ids in
// envelopes differ between routes. A nil contentHash does nothing.
type contentHash struct {
	hash hash.Cloner
	// plain is the hash as older releases made it: without aliases, or in a backup with the state of the topic. It is
	// nil before the first difference, and unless needsPlain is set.
	plain      hash.Hash
	needsPlain bool
	isBackup   bool
	// settings is the last backup.KafkaSettings, and plainSettings is its form in plain.
	settings, plainSettings []byte
	// prologue describes the source and the format.
	prologue []byte
	// hasEnvelopes means that keys and metadata are written. ownIDs begins the ids that the route has made up.
	hasEnvelopes bool
	ownIDs       string
	// hasHashedIDs means that the input makes up ids that are hashes, since its numbers don't identify records.
	hasHashedIDs bool
	length       [binary.MaxVarintLen64]byte
}

// hashedFormat has the settings that make a part another one. Stored labels depend on its JSON.
type hashedFormat struct {
	Format, Encoding, Delimiter string
	CSV                         *format.CSVConfig
	Schema                      route.Ordered `json:",omitempty"`
}

func newContentHash(claim connectors.Claim, config format.Config) *contentHash {
	// Equal messages of another topic or table are other records. A source that ends, such as a file, may
	// be copied or grow, which changes its identity.
	source := claim.Record.Source
	if claim.Spec.InputCapabilities().EndsItself {
		source = ""
	}

	config.Format = config.Name()
	settings := hashedFormat{Format: config.Format, Encoding: config.Encoding, Delimiter: config.Delimiter, CSV: config.CSV}
	if config.IsTyped() {
		settings.CSV = nil
		if config.Schema != nil {
			settings.Schema = config.Schema.Schema
		}
	}

	prologue, _ := json.Marshal([]any{source, settings}) // its types can't fail
	return &contentHash{
		hash: sha256.New().(hash.Cloner), prologue: prologue, ownIDs: claim.RouteUID + "/",
		hasEnvelopes: config.Format != format.Raw && config.Format != format.CSV && !config.IsTyped(),
		hasHashedIDs: claim.Spec.InputCapabilities().Mutable, isBackup: claim.Spec.FaithfulCopy,
	}
}

func (h *contentHash) startPart() {
	if h != nil {
		h.hash.Reset()
		h.plain = nil
		h.addField(h.prologue)
	}
}

// avroNotesPrefix begins the metadata with the branches of unions. No part holds it, and stored labels lack it.
const avroNotesPrefix = route.SourcePrefix + "avro."

// aliasPrefix begins the second names of metadata. Stored labels have them since 0.3.0, and older ones lack them.
// Only the parts of a faithful copy hold them.
const aliasPrefix = route.SourcePrefix + "kafka_"

// expectEarlier makes the hash recognize the labels and promises of all releases. That may double its cost, so
// it is only for runs that have something to compare.
func (w *inventory) expectEarlier() {
	if w.content != nil {
		w.content.needsPlain = len(w.earlier.names)+len(w.claim.Record.Intents) > 0
	}
}

func (h *contentHash) addMessages(b *message.Batch, i, j int) {
	for ; h != nil && i < j; i++ {
		h.addField(b.Payload(i))
		if !h.hasEnvelopes {
			continue
		}

		h.addField(b.Key(i))
		for k := range b.MetaLen(i) {
			switch name, value := b.MetaAt(i, k); {
			case h.isGeneratedID(name, value), bytes.HasPrefix(name, []byte(avroNotesPrefix)):
			case h.isBackup && (string(name) == backup.KafkaPartition || string(name) == backup.KafkaSettings):
				h.addTopicState(name, value)
			case h.needsPlain && !h.isBackup && bytes.HasPrefix(name, []byte(aliasPrefix)):
				h.addAlias(name, value)
			default:
				h.addField(name)
				h.addField(value)
			}
		}

		h.addField(nil) // no name is empty
	}
}

// isGeneratedID reports whether an entry of metadata is an id that another route would make up differently.
func (h *contentHash) isGeneratedID(name, value []byte) bool {
	if string(value[:min(len(value), len(h.ownIDs))]) == h.ownIDs {
		return true
	}

	var id [16]byte
	if !h.hasHashedIDs || string(name) != route.MessageIDKey || len(value) != hex.EncodedLen(len(id)) {
		return false
	}

	_, err := hex.Decode(id[:], value)
	return err == nil
}

func (h *contentHash) addAlias(name, value []byte) {
	if h.plain == nil {
		h.plain, _ = h.hash.Clone() // that of SHA-256 can't fail
	}

	h.writeField(h.hash, name)
	h.writeField(h.hash, value)
}

// addTopicState leaves the settings and the number of partitions out of the hash. They describe the topic when
// a record was read, so a replay may have others.
func (h *contentHash) addTopicState(name, value []byte) {
	if !h.needsPlain {
		return
	}

	if h.plain == nil {
		h.plain, _ = h.hash.Clone() // that of SHA-256 can't fail
	}

	if string(name) == backup.KafkaSettings {
		if !bytes.Equal(value, h.settings) {
			h.settings, h.plainSettings = bytes.Clone(value), []byte(kafkatopic.FirstEncoding(string(value)))
		}

		if value = h.plainSettings; len(value) == 0 {
			return
		}
	}

	h.writeField(h.plain, name)
	h.writeField(h.plain, value)
}

func (h *contentHash) addField(field []byte) {
	if h.writeField(h.hash, field); h.plain != nil {
		h.writeField(h.plain, field)
	}
}

func (h *contentHash) writeField(to hash.Hash, field []byte) {
	to.Write(binary.AppendUvarint(h.length[:0], uint64(len(field))))
	to.Write(field)
}

func (h *contentHash) sum() string { return formatSum(h.hash) }

// sums returns sum, followed by what older releases made of the same messages.
func (h *contentHash) sums() []string {
	if h.plain == nil {
		return []string{h.sum()}
	}

	return []string{h.sum(), formatSum(h.plain)}
}

func formatSum(h hash.Hash) string { return "sha256:" + hex.EncodeToString(h.Sum(nil)) }

// contentLabel returns Label.Content of the open part. With encryption, the hash is hidden.
func (w *inventory) contentLabel() string {
	if w.content == nil {
		return ""
	}

	content, _ := w.options.Keys.HideDigest(w.key, w.content.sum(), "")
	return content
}

// hasContent reports whether a stored Label.Content describes the messages of the open part.
func (w *inventory) hasContent(stored string) bool {
	return w.content != nil && w.matchesAny(stored, w.content.sums())
}

// matchesAny reports whether a stored digest, which may be hidden, is one of these. It isn't if its key is gone.
func (w *inventory) matchesAny(stored string, digests []string) bool {
	return slices.ContainsFunc(digests, func(digest string) bool {
		own, ok := w.options.Keys.HideDigest(w.key, digest, stored)
		return ok && own == stored
	})
}
