package zeromq

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/message/envelope"
)

// statusKey is the metadata that tells a caller what became of its request. Its values are those of
// HTTP, and the output http has them, too.
const statusKey = "http_status_code"

// service is a delivery.CallQueue of the requests to a rep socket.
type service struct {
	inboxOf[*part]
	identity message.Identity
	log      *slog.Logger
}

// request is answered when all of its messages are done.
type request struct {
	from     *peer
	envelope [][]byte // the frames that lead back to the caller

	mu      sync.Mutex
	waiting int
	answers [][]byte // as JSON, or nil
}

// part is a message of a request.
type part struct {
	*request
	index int
}

func (s *source) openService(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	service := &service{identity: claim.Identity(), log: claim.Log}
	service.arrived = make(chan *delivery.Message[*part], s.config.BufferSize)
	var err error
	service.socket, err = openSocket(ctx, s.config, s.spec, s.kind, claim.Log, func(ctx context.Context, from *peer, frames [][]byte) {
		delimiter := slices.IndexFunc(frames, func(frame []byte) bool { return len(frame) == 0 })
		if delimiter < 0 || delimiter == len(frames)-1 {
			return // not a request
		}

		messages := s.decodeFrames(frames[delimiter+1:], claim.Log)
		r := &request{from: from, envelope: frames[:delimiter+1], waiting: len(messages), answers: make([][]byte, len(messages))}
		if len(messages) == 0 {
			r.respond()
		}

		for i, m := range messages {
			service.put(ctx, &delivery.Message[*part]{Tag: &part{r, i}, Payload: m.payload, Metadata: m.metadata})
		}
	})
	if err != nil {
		return nil, err
	}

	return delivery.NewCallReader(claim, service, s.config.RequestTimeout)
}

// Answer implements delivery.Caller. A caller takes only the first answer to a message.
func (s *service) Answer(p *part, replies *message.Batch, i int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.answers[p.index] == nil {
		p.answers[p.index] = envelope.Append(nil, replies, i, newID(s.identity, replies.Msg(i).Ordinal), false, false)
	}
}

// Refuse implements delivery.CallQueue. The reason may contain names of internal systems, so it is
// only logged.
func (s *service) Refuse(p *part, err error) {
	s.log.Warn("request refused", "peer", p.from.RemoteAddr(), "error", err)
	s.fail(p, "422", "the message was refused")
}

// Return implements delivery.CallQueue.
func (s *service) Return(p *part) {
	s.fail(p, "503", "the route is not running, try again")
	p.finish()
}

// Acknowledge implements delivery.Queue. It sends the answers.
func (s *service) Acknowledge(_ context.Context, parts []*part) error {
	for _, p := range parts {
		p.finish()
	}

	return nil
}

// Close implements delivery.Queue. Requests that nobody has read are returned.
func (s *service) Close() error {
	for len(s.arrived) > 0 {
		s.Return((<-s.arrived).Tag)
	}

	return s.inboxOf.Close()
}

func (s *service) fail(p *part, status, reason string) {
	batch := message.NewBatch()
	batch.Append([]byte(reason), 0, 1)
	batch.AddText(statusKey, status)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.answers[p.index] = envelope.Append(nil, batch, 0, newID(s.identity, int64(p.index)), false, false)
}

// finish answers the request after its last message.
func (p *part) finish() {
	p.mu.Lock()
	p.waiting--
	isLast := p.waiting == 0
	p.mu.Unlock()
	if isLast {
		p.respond()
	}
}

// respond sends the answers. It ignores a caller that has disconnected.
func (r *request) respond() {
	answers := slices.DeleteFunc(r.answers, func(answer []byte) bool { return answer == nil })
	var frames []byte
	for _, frame := range r.envelope {
		frames = appendFrame(frames, flagMore, frame)
	}

	array := append(append([]byte{'['}, bytes.Join(answers, []byte{','})...), ']')
	_ = r.from.send(appendFrame(frames, 0, array))
}
