package redisstreams

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// transaction adds messages to one stream: all of them in their order, or none. Without MULTI, a server with
// appendfsync always would also wait for its disk every 16 KiB.
type transaction struct {
	stream   string
	messages []int
	commands rueidis.Commands
	// mayBeTooLarge: the server doesn't show its limit, and a value is above the lowest possible one.
	mayBeTooLarge bool
	err           error // the result
}

// encoder turns messages into commands. It is not safe for concurrent use.
type encoder struct {
	streams       *destination.Names
	metadata      *destination.Metadata
	losses        *faithful.Losses
	identity      message.Identity
	isFaithful    bool
	maxValueBytes int
	options       []string // of XADD, up to the id

	// copies has what a write sends. The library continues to send a cancelled write, when the batch may
	// already hold other messages.
	copies       strings.Builder
	fields       []string // names and values of the current entry
	largestBytes int      // among fields
	idBuffer     [32]byte
	byStream     map[string]*transaction
}

func (s *sink) newEncoder(claim connectors.Claim, maxValueBytes int) *encoder {
	e := &encoder{
		streams: s.streams.NewNames(claim.Identity(), s.limit), metadata: s.headers.NewMetadata(claim.Identity()),
		losses: faithful.NewLosses(claim, reservedProperty), identity: claim.Identity(), isFaithful: claim.Spec.FaithfulCopy,
		maxValueBytes: maxValueBytes, byStream: map[string]*transaction{},
	}

	if s.config.MaxLen > 0 {
		precision := "="
		if s.config.ApproxTrim {
			precision = "~"
		}

		e.options = []string{"MAXLEN", precision, strconv.FormatInt(s.config.MaxLen, 10)}
	}

	e.options = append(e.options, "*")

	return e
}

// encode returns one transaction for each stream of messages [i, j). It adds bad records to refused.
func (e *encoder) encode(build rueidis.Builder, batch *message.Batch, i, j int, refused *connectors.RowsError) (transactions []*transaction) {
	defer e.reset()
	e.copies.Grow((batch.Bytes()/max(1, batch.Len()) + len(e.idBuffer)) * (j - i))

	var txn *transaction
	for m := i; m < j; m++ {
		stream, err := e.encodeEntry(batch, m)
		if err != nil {
			refused.Add(m, err)
			continue
		}

		if txn == nil || txn.stream != stream {
			txn = e.byStream[stream]
		}

		if txn == nil {
			room := 1
			if transactions == nil { // most outputs have one stream
				room = j - m
			}

			txn = &transaction{stream: stream, messages: make([]int, 0, room), commands: append(make(rueidis.Commands, 0, room+2), build.Multi().Build())}
			transactions, e.byStream[stream] = append(transactions, txn), txn
		}

		txn.mayBeTooLarge = txn.mayBeTooLarge || e.maxValueBytes == unknownSizeLimit && e.largestBytes > lowestSizeLimit
		txn.messages = append(txn.messages, m)
		txn.commands = append(txn.commands, build.Arbitrary("XADD").Keys(stream).Args(e.options...).Args(e.fields...).Build())
	}

	for _, txn := range transactions {
		txn.commands = append(txn.commands, build.Exec().Build())
	}

	return transactions
}

// reset lets go of a write. Its commands keep their copies.
func (e *encoder) reset() {
	e.copies.Reset()
	e.metadata.Reset()
	clear(e.fields[:cap(e.fields)])
	clear(e.byStream)
}

// encodeEntry sets fields to those of message m, and returns its stream.
func (e *encoder) encodeEntry(batch *message.Batch, m int) (stream string, err error) {
	pairs, err := e.metadata.Of(batch, m)
	if err != nil {
		return "", err
	}

	e.fields = e.fields[:0]
	e.addFields(batch, m, pairs)

	e.largestBytes = 0
	for _, text := range e.fields {
		e.largestBytes = max(e.largestBytes, len(text))
	}

	if e.largestBytes > e.maxValueBytes {
		err := fmt.Errorf("redis: a field has %d bytes, but the server takes at most %d", e.largestBytes, e.maxValueBytes)
		return "", &connectors.Error{Class: connectors.ClassData, Err: err, Hint: "raise " + strings.Join(sizeSettings, " and ")}
	}

	if stream, _, err = e.streams.Of(batch, m); err != nil {
		return "", err
	}

	e.losses.Count(batch, m)

	return stream, nil
}

func (e *encoder) addFields(batch *message.Batch, m int, pairs []destination.Pair) {
	if e.isFaithful {
		if layout, ok := batch.Meta(m, layoutKey); ok {
			e.addInLayout(batch, m, layout, pairs)
			return
		}
	}

	e.fields = append(e.fields, payloadField, e.copyText(batch.Payload(m)))
	if id, ok := batch.Meta(m, route.MessageIDKey); ok {
		e.fields = append(e.fields, idField, e.copyText(route.IDText(&e.idBuffer, id)))
	} else if !e.isFaithful {
		id := route.MessageID(batch, m, e.identity)
		e.fields = append(e.fields, idField, e.copyText(hex.AppendEncode(e.idBuffer[:0], id[:])))
	}

	e.addMetadata(pairs)
}

func (e *encoder) addMetadata(pairs []destination.Pair) {
	for len(pairs) > 0 {
		pairs = e.addNextMetadata(pairs)
	}
}

// addNextMetadata adds the first of pairs that can be a field, and returns the pairs after it.
func (e *encoder) addNextMetadata(pairs []destination.Pair) []destination.Pair {
	for k, pair := range pairs {
		switch name := textOf(pair.Name); {
		case isOwnField(name):
			e.losses.AddBytes(pair.Name)
		case !isInternal(name):
			e.addField(pair.Name, pair.Value)
			return pairs[k+1:]
		}
	}

	return nil
}

func (e *encoder) addField(name, value []byte) {
	e.fields = append(e.fields, e.copyText(name), e.copyText(value))
}

func (e *encoder) copyText(text []byte) string {
	e.copies.Write(text)

	return e.copies.String()[e.copies.Len()-len(text):]
}

// isInternal reports whether metadata is not passed on as a field.
func isInternal(name string) bool {
	return name == route.MessageIDKey || strings.HasPrefix(name, route.SourcePrefix)
}
