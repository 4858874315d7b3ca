package mqtt

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/eclipse/paho.golang/packets"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const (
	// maxString is the longest text in the protocol.
	maxString = 1<<16 - 1
	// packetBytes is how much is sent at once.
	packetBytes = 64 << 10
)

// connectOutput makes a connection that only publishes.
func (c *client) connectOutput(ctx context.Context) (*connection, error) {
	return c.connect(ctx, c.randomID(), nil)
}

func (c *client) openWriter(_ context.Context, conn *connection, claim connectors.Claim) (connectors.Writer, error) {
	c.config.TLS.WarnInsecure(claim.Log, "mqtt")
	w := &writer{client: c, gate: claim.Gate, identity: claim.Identity(), lost: claim.Dropped}
	w.use(conn)
	w.life = wait.NewLifetime()
	return w, nil
}

// writer is a connectors.PlainWriter.
type writer struct {
	*client
	gate     func() error
	identity message.Identity
	lost     *connectors.DroppedFields // metadata that MQTT 3.1.1 can't carry

	mu         sync.Mutex  // held by Write
	conn       *connection // nil after an error
	free       []uint16    // packet ids that no message in flight has
	unanswered []int       // the message of each packet id, or -1
	packets    []byte      // encoded, but not sent yet
	properties []byte      // scratch
	failed     connectors.RowsError
	idText     [32]byte

	life wait.Lifetime
}

// use makes a connection ready for writing.
func (w *writer) use(conn *connection) {
	w.conn, w.free, w.packets = conn, w.free[:0], w.packets[:0]
	w.unanswered = slices.Repeat([]int{-1}, conn.maxUnanswered+1)
	for id := conn.maxUnanswered; id > 0; id-- {
		w.free = append(w.free, uint16(id))
	}
}

// Write publishes messages [i, j) and waits until the broker has acknowledged them all. After an error,
// it can be called again.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()
	if err := w.gate(); err != nil {
		return err
	}

	if w.conn == nil {
		conn, err := w.connectOutput(ctx)
		if err != nil {
			return err
		}

		w.use(conn)
	}

	defer context.AfterFunc(ctx, w.conn.abort)()
	watchdog := time.AfterFunc(answerTimeout, w.conn.abort)
	defer watchdog.Stop()
	w.failed.Rows = nil
	if next, err := w.publish(batch, i, j, watchdog); err != nil {
		if w.config.QoS == 0 {
			next, w.failed.Rows = i, nil // The broker sends no acknowledgements.
		}

		w.failUnanswered(next, j, w.wrapError("publish to "+w.config.Topic, w.lostError(ctx, watchdog)))
		w.conn.abort()
		w.conn.close()
		w.conn = nil
	}

	slices.SortFunc(w.failed.Rows, func(a, b connectors.RowError) int { return a.Index - b.Index })
	failed := w.failed // The caller keeps it.
	return failed.Result(j - i)
}

// failUnanswered notes what the broker may not have: messages without an answer, and those from next on.
func (w *writer) failUnanswered(next, end int, err error) {
	for _, m := range w.unanswered {
		if m >= 0 {
			w.failed.Add(m, err)
		}
	}

	for ; next < end; next++ {
		w.failed.Add(next, err)
	}
}

// publish returns an error if the connection is lost, and the first message that it has not encoded.
func (w *writer) publish(batch *message.Batch, i, j int, watchdog *time.Timer) (next int, err error) {
	for m := i; m < j; m++ {
		if len(w.free) == 0 || len(w.packets) > packetBytes {
			if err := w.sendPackets(watchdog); err != nil {
				return m, err
			}
		}

		for len(w.free) == 0 {
			if err := w.awaitAnswer(watchdog); err != nil {
				return m, err
			}
		}

		id := w.free[len(w.free)-1]
		if err := w.appendPublish(batch, m, id); err != nil {
			w.refuse(m, err)
		} else if w.config.QoS > 0 {
			w.free, w.unanswered[id] = w.free[:len(w.free)-1], m
			w.conn.due.Add(1)
		}
	}

	if err := w.sendPackets(watchdog); err != nil {
		return j, err
	}

	for len(w.free) < w.conn.maxUnanswered {
		if err := w.awaitAnswer(watchdog); err != nil {
			return j, err
		}
	}

	return j, nil
}

func (w *writer) refuse(m int, err error) {
	w.failed.Add(m, w.wrapError("publish to "+w.config.Topic, err))
}

func (w *writer) sendPackets(watchdog *time.Timer) error {
	// The library locks the connection for each of its packets.
	lock := w.conn.conn.(sync.Locker)
	lock.Lock()
	_, err := w.conn.conn.Write(w.packets)
	lock.Unlock()
	w.packets = w.packets[:0]
	watchdog.Reset(answerTimeout)
	return err
}

// awaitAnswer takes the answers that have arrived, at least one.
func (w *writer) awaitAnswer(watchdog *time.Timer) error {
	for arrived := false; !arrived || len(w.conn.session.answers) > 0; arrived = true {
		select {
		case answer := <-w.conn.session.answers:
			if int(answer.id) >= len(w.unanswered) || w.unanswered[answer.id] < 0 {
				continue // no message in flight has this id
			}

			if answer.code >= packets.PubackUnspecifiedError {
				w.refuse(w.unanswered[answer.id], &refusal{code: answer.code})
			}

			w.free, w.unanswered[answer.id] = append(w.free, answer.id), -1
		case <-w.conn.Done():
			return errLost
		}
	}

	watchdog.Reset(answerTimeout)
	return nil
}

// lostError returns why the connection is lost.
func (w *writer) lostError(ctx context.Context, watchdog *time.Timer) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}

	if !watchdog.Stop() {
		return errNoAnswer
	}

	w.conn.abort()
	err := w.conn.reason()
	if refused, ok := errors.AsType[*refusal](err); ok && refused.code != packets.DisconnectUnspecifiedError {
		return err
	}

	// A full Mosquitto disconnects publishers without a reason.
	return fmt.Errorf("%w (if this repeats, check the log of the broker: it may be out of memory)", err)
}

// Properties of a message.
const (
	responseTopic   = 0x08
	correlationData = 0x09
	userProperty    = 0x26
)

// appendPublish adds a message to the packets. The packet type of the library needs several allocations
// for each.
func (w *writer) appendPublish(batch *message.Batch, m int, id uint16) error {
	var correlation, reply []byte
	hasID := false
	w.properties = w.properties[:0]
	for pair := range batch.MetaLen(m) {
		name, value := batch.MetaAt(m, pair)
		if bytes.HasPrefix(name, []byte(route.SourcePrefix)) {
			continue
		}

		if w.config.isVersion3() {
			w.lost.Counter(string(name)).Add(1)
			continue
		}

		if string(name) == route.MessageIDKey {
			hasID, value = true, route.IDText(&w.idText, value)
		}

		if !isProperty(name, value) {
			return errMetadata
		}

		switch string(name) {
		case correlationKey:
			correlation = value
		case replyKey:
			reply = value
		default:
			w.properties = appendString(appendString(append(w.properties, userProperty), name), value)
		}
	}

	if correlation != nil {
		w.properties = appendString(append(w.properties, correlationData), correlation)
	}

	if len(reply) > 0 {
		w.properties = appendString(append(w.properties, responseTopic), reply)
	}

	if !hasID {
		id := w.identity.MessageID(batch.Msg(m).Ordinal)
		w.properties = appendString(append(w.properties, userProperty), []byte(route.MessageIDKey))
		w.properties = hex.AppendEncode(binary.BigEndian.AppendUint16(w.properties, uint16(2*len(id))), id[:])
	}

	payload := batch.Payload(m)
	size := 2 + len(w.config.Topic) + uvarintLen(len(w.properties)) + len(w.properties) + len(payload)
	if w.config.QoS > 0 {
		size += 2
	}

	if 1+uvarintLen(size)+size > w.conn.maxPacket {
		return &refusal{code: packets.DisconnectPacketTooLarge}
	}

	out := binary.AppendUvarint(append(w.packets, packets.PUBLISH<<4|byte(w.config.QoS)<<1), uint64(size))
	out = append(binary.BigEndian.AppendUint16(out, uint16(len(w.config.Topic))), w.config.Topic...)
	if w.config.QoS > 0 {
		out = binary.BigEndian.AppendUint16(out, id)
	}

	out = append(binary.AppendUvarint(out, uint64(len(w.properties))), w.properties...)
	w.packets = append(out, payload...)
	return nil
}

func appendString(dst, text []byte) []byte {
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(text))), text...)
}

func uvarintLen(n int) int { return max(1, (bits.Len(uint(n))+6)/7) }

// isString reports whether the broker accepts a text. An invalid one makes it close the connection.
func isString(text []byte) bool {
	return len(text) <= maxString && utf8.Valid(text) && !bytes.ContainsFunc(text, func(r rune) bool {
		return unicode.IsControl(r) || r >= utf8.RuneSelf && unicode.Is(unicode.Noncharacter_Code_Point, r)
	})
}

// isProperty reports whether the broker accepts a metadata entry.
func isProperty(name, value []byte) bool {
	switch string(name) {
	case correlationKey:
		return len(value) <= maxString
	case replyKey:
		return isString(value) && !bytes.ContainsAny(value, "+#")
	}

	return isString(name) && isString(value)
}

// Close implements connectors.Writer.
func (w *writer) Close() error {
	w.life.End()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.conn != nil {
		w.conn.close()
		w.conn = nil
	}

	return nil
}
