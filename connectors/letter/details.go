package letter

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// details is the value of MetaDetails.
type details struct {
	Key *text `json:"key,omitempty"`
	// Metadata has the pairs that files, tables or topics drop or change.
	Metadata []pair      `json:"metadata,omitempty"`
	Row      *rowDetails `json:"row,omitempty"`
}

type pair struct {
	Name  text `json:"name"`
	Value text `json:"value"`
}

// text is a JSON string, or {"base64": …} if it isn't UTF-8.
type text []byte

type binaryText struct {
	Base64 []byte `json:"base64"`
}

// MarshalJSON implements json.Marshaler.
func (t text) MarshalJSON() ([]byte, error) {
	if utf8.Valid(t) {
		return json.Marshal(string(t))
	}

	return json.Marshal(binaryText{t})
}

// UnmarshalJSON implements json.Unmarshaler.
func (t *text) UnmarshalJSON(raw []byte) error {
	var plain string
	if json.Unmarshal(raw, &plain) == nil {
		*t = append(text{}, plain...)
		return nil
	}

	var binary binaryText
	err := json.Unmarshal(raw, &binary)
	*t = binary.Base64

	return err
}

// Describer writes MetaDetails: the key of a message, its operation and types if it is a row, and the
// metadata that a dlq would lose. The zero value is ready for use by one goroutine.
type Describer struct {
	table     *message.Table
	tableJSON json.RawMessage
}

// Describe returns MetaDetails for message i, or nil if payload and metadata say everything.
func (d *Describer) Describe(batch *message.Batch, i int) []byte {
	out := details{Row: d.describeRow(batch.Row(i)), Metadata: fragilePairs(batch, i)}
	if key := text(batch.Key(i)); key != nil {
		out.Key = &key
	}

	if out.Key == nil && out.Row == nil && out.Metadata == nil {
		return nil
	}

	encoded, _ := json.Marshal(out) // none of its types can fail
	return encoded
}

// fragilePairs returns all pairs of the names that a dlq may not return as they are: binary and repeated
// ones, and those that mean something to a connector.
func fragilePairs(batch *message.Batch, i int) (pairs []pair) {
	isFragile := map[string]bool{}
	for n := range batch.MetaLen(i) {
		name, value := batch.MetaAt(i, n)
		_, repeats := isFragile[string(name)]
		isFragile[string(name)] = repeats || isReserved(string(name)) || !isStorable(name) || !isStorable(value)
	}

	for n := range batch.MetaLen(i) {
		if name, value := batch.MetaAt(i, n); isFragile[string(name)] && string(name) != metaOrigin {
			pairs = append(pairs, pair{name, value})
		}
	}

	return pairs
}

func isReserved(name string) bool {
	return strings.HasPrefix(name, route.SourcePrefix) || strings.HasPrefix(name, "mq_bridge.") || isLetterMeta(name)
}

func isStorable(value []byte) bool { return utf8.Valid(value) && bytes.IndexByte(value, 0) < 0 }

func isLetterMeta(name string) bool {
	return strings.HasPrefix(name, "mqb.dlq.") || strings.HasPrefix(name, "mq_bridge.dlq.")
}

// Restorer makes messages of letters. The zero value is ready for use by one goroutine.
type Restorer struct {
	// tables gives equal tables one address, since outputs cache their plans by it.
	tables map[string]*restoredTable
}

// Restore appends the message that the route refused. After an error, the batch is unchanged.
func (r *Restorer) Restore(batch *message.Batch, l *Letter, ordinal int64) error {
	var stored details
	if raw := l.Metadata[MetaDetails]; raw != "" {
		if err := json.Unmarshal([]byte(raw), &stored); err != nil {
			return fmt.Errorf("%s is damaged: %w", MetaDetails, err)
		}
	}

	batch.Append(l.Payload, ordinal, ordinal+1)
	if err := r.restoreRow(batch, stored.Row); err != nil {
		batch.Truncate(batch.Len() - 1)
		return fmt.Errorf("%s is damaged: %w", MetaDetails, err)
	}

	if stored.Key != nil {
		batch.SetKey(*stored.Key)
	} else if l.Entry() == "" && string(l.MessageKey) != l.ID { // Kafka uses the id if there is no key
		batch.SetKey(l.MessageKey)
	}

	restoreMetadata(batch, l, stored.Metadata)
	return nil
}

func restoreMetadata(batch *message.Batch, l *Letter, fragile []pair) {
	replaced := map[string]bool{route.IDKey: true}
	for _, p := range fragile {
		replaced[string(p.Name)], replaced[string(bytes.ToValidUTF8(p.Name, []byte("\uFFFD")))] = true, true
	}

	for _, name := range slices.Sorted(maps.Keys(l.Metadata)) {
		// With an entry, the record's own reserved names are in fragile. The dlq has added the others.
		if !replaced[name] && !isLetterMeta(name) && (l.Entry() == "" || !isReserved(name)) {
			batch.AddText(name, l.Metadata[name])
		}
	}

	if own, ok := l.Metadata[MetaMessageID]; ok && !slices.ContainsFunc(fragile, func(p pair) bool { return string(p.Name) == route.IDKey }) {
		batch.AddText(route.IDKey, own)
	}

	for _, p := range fragile {
		batch.AddMeta(string(p.Name), p.Value)
	}
}

// metaOrigin carries the origin of a record through a replay. Outputs never pass its prefix on.
const metaOrigin = route.SourcePrefix + "letter"

// NoteOrigin notes in the last message where its record came from, for KeepOrigin.
func NoteOrigin(batch *message.Batch, l *Letter) {
	origin := map[string]string{MetaFirstID: l.firstID()}
	for _, name := range []string{MetaRoute, MetaPartition, MetaOrdinal, MetaPlace, MetaDialectRoute} {
		if value, ok := l.Metadata[name]; ok {
			origin[name] = value
		}
	}

	encoded, _ := json.Marshal(origin) // strings can't fail
	batch.AddMeta(metaOrigin, encoded)
}

// KeepOrigin makes letter i name the place of its record instead of the replay that has refused it again.
func KeepOrigin(batch *message.Batch, i int) {
	var origin map[string]string
	if raw, ok := batch.Meta(i, metaOrigin); !ok || json.Unmarshal(raw, &origin) != nil {
		return
	}

	for _, name := range slices.Sorted(maps.Keys(origin)) {
		batch.PutMeta(i, name, []byte(origin[name]))
	}
}
