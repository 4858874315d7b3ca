// Package faithful carries what a message has besides payload, key and headers from the input of a route
// with faithful_copy to its output.
//
// These properties are metadata under Prefix. No output passes such metadata on as a header, and no
// input accepts it from a sender. Properties that several systems know have the names of this package.
// The others begin with their system, such as Prefix + "kafka.partition".
package faithful

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Prefix begins the name of each property.
const Prefix = route.SourcePrefix + "copy."

// The properties that several systems know. An input adds only those that the message has. Numbers are decimal.
const (
	// Timestamp is the time that the producer gave the message, in milliseconds since 1970.
	Timestamp = Prefix + "timestamp"
	// ContentType is a MIME type.
	ContentType = Prefix + "content_type"
	// ContentEncoding is a name such as gzip.
	ContentEncoding = Prefix + "content_encoding"
	// Expiry is how long the message may wait, in milliseconds.
	Expiry = Prefix + "expiry"
	// Priority is from 0 to 255. Higher ones come first.
	Priority = Prefix + "priority"
	// Persistent is "true" if the broker should keep the message on its disk, else "false".
	Persistent = Prefix + "persistent"
)

// Key stands for message.Batch.Key among the properties that an output keeps. It is no metadata.
const Key = Prefix + "key"

// AddNumber adds a property to the last message of a batch.
func AddNumber(batch *message.Batch, property string, n int64) {
	var digits [20]byte
	batch.AddMeta(property, strconv.AppendInt(digits[:0], n, 10))
}

// Number returns a property of message m, if it has that property as a number.
func Number(batch *message.Batch, m int, property string) (n int64, ok bool) {
	text, ok := batch.Meta(m, property)
	if !ok {
		return 0, false
	}

	n, err := strconv.ParseInt(string(text), 10, 64)
	return n, err == nil
}

// Losses counts what an output leaves out of messages, and logs each name once. It is safe for concurrent use.
type Losses struct {
	claim connectors.Claim
	kept  []string

	mu       sync.Mutex
	counters map[string]*atomic.Int64
}

// maxLoggedNames bounds memory and log, since senders choose the names of headers.
const maxLoggedNames = 100

// NewLosses returns the losses of an output that can set the properties kept.
func NewLosses(claim connectors.Claim, kept ...string) *Losses {
	return &Losses{claim: claim, kept: kept, counters: map[string]*atomic.Int64{}}
}

// Count counts the properties of message m that the output can't set. It does nothing without faithful_copy.
func (l *Losses) Count(batch *message.Batch, m int) {
	if !l.claim.Spec.FaithfulCopy {
		return
	}

	if batch.Key(m) != nil && !slices.Contains(l.kept, Key) {
		l.Add(Key)
	}

	for pair := range batch.MetaLen(m) {
		if name, _ := batch.MetaAt(m, pair); bytes.HasPrefix(name, []byte(Prefix)) && !l.keeps(name) {
			l.AddBytes(name)
		}
	}
}

func (l *Losses) keeps(name []byte) bool {
	for _, kept := range l.kept {
		if kept == string(name) {
			return true
		}
	}

	return false
}

// Add counts a property or a header that one message has lost, also without faithful_copy.
func (l *Losses) Add(name string) { l.AddBytes([]byte(name)) }

// AddBytes is Add for a name from a batch.
func (l *Losses) AddBytes(name []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()

	counter := l.counters[string(name)]
	if counter == nil {
		shown := strings.TrimPrefix(string(name), Prefix)
		site := connectors.MetadataSite()
		site.Leg, site.IsIntended = l.claim.Leg, shown == route.MessageIDKey // the user has not set it
		counter = l.claim.Dropped.CounterAt(site, shown)
		if len(l.counters) < maxLoggedNames {
			l.counters[string(name)] = counter
			l.claim.Log.Warn("field dropped: the output has no place for it", "field", shown)
		}
	}

	counter.Add(1)
}
