package http

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/internal/flow/breaker"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// CircuitBreaker limits how long a receiver that fails may delay the others.
type CircuitBreaker struct {
	Key          string        `yaml:"key" template:"true" doc:"A template that names the receiver of a message, such as ${payload:customer}. The default is the URL if it differs by message, and otherwise the key of the message. All messages without a key then share one receiver."`
	MaxAttempts  int           `yaml:"max_attempts" default:"5" min:"1" max:"1000" doc:"How many requests a message gets, including the first. The pauses begin at a quarter of a second, and double. Retry-After can make them longer."`
	MaxTime      time.Duration `yaml:"max_time_ms" default:"10000" min:"1ms" max:"1h" doc:"How long these requests and their pauses may take together. If receivers that hang keep a batch from finishing within 12 s, a hand-off or a pause can repeat it. A lower time or batch_size makes that rarer."`
	DownFor      time.Duration `yaml:"down_for_ms" default:"300000" min:"1ms" max:"24h" doc:"How long the receiver's messages then go to the dlq without a request. A longer Retry-After extends it."`
	ProbeTimeout time.Duration `yaml:"probe_timeout_ms" default:"2000" min:"1ms" max:"1h" doc:"After that time, the next message gets one request with this timeout. If it fails, the receiver stays down."`
}

var _ route.RouteChecker = (*Config)(nil)

// CheckRoute implements route.RouteChecker.
func (c *Config) CheckRoute(spec *route.Spec) []*route.ConfigError {
	legs := spec.Outputs()
	at := slices.IndexFunc(legs, func(leg route.OutputLeg) bool { return leg.Endpoint.Config == any(c) })

	if c.CircuitBreaker == nil || at < 0 {
		return nil
	}

	problem := &route.ConfigError{Field: "circuit_breaker"}
	switch {
	case legs[at].DeadLetters() == nil:
		problem.Msg, problem.Hint = "needs a dlq for the messages of a receiver that is down", "add the step dlq to the output"
	case slices.ContainsFunc(legs[at].Middlewares(), func(step route.Middleware) bool { return step.Type == "timeout" }):
		problem.Msg, problem.Hint = "can't use up its attempts if the step timeout ends the write first", "remove that step, and set max_time_ms"
	default:
		return nil
	}

	return []*route.ConfigError{problem}
}

// KeyOnlyForOutputs names a key that is set, and that a lookup, a request or a dlq doesn't take. It may return "".
func (c *Config) KeyOnlyForOutputs() string {
	if c.CircuitBreaker == nil {
		return ""
	}

	return "circuit_breaker"
}

// newBreaker returns nil if the output has none.
func (w *writer) newBreaker() *breaker.Breaker {
	c := w.config.CircuitBreaker
	if c == nil {
		return nil
	}

	return &breaker.Breaker{
		Limits: breaker.Limits{Attempts: c.MaxAttempts, Time: c.MaxTime, DownFor: c.DownFor, ProbeTime: c.ProbeTimeout},
		Sender: breakerSender{w}, Down: &w.down, NeverProbes: letter.IsReplay(w.claim.Partition), Log: w.claim.Log,
	}
}

// blameReceiver marks the error of a request for the breaker, unless this node has caused it.
// ctx is that of the write.
func (w *writer) blameReceiver(ctx context.Context, err error) error {
	if w.breaker == nil {
		return err
	}

	isOurs := ctx.Err() != nil || w.life.Err() != nil || connectors.Classify(err) == connectors.ClassPermanent ||
		errors.As(err, new(loginError)) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)

	switch {
	case isOurs:
		return err
	case w.spec.HasOutdatedSecrets(): // the next run reads the new ones
		return connectors.Connection(errors.New(err.Error()))
	}

	return breaker.Blame(err)
}

// isBadRecord reports whether a status and its error blame the record beyond doubt.
func (w *writer) isBadRecord(status int, err error) bool {
	_, isDoubtful := classifyStatus(status)
	return slices.Contains(w.config.BadRecordStatuses, status) || !isDoubtful && connectors.Classify(err) == connectors.ClassData
}

// loginError means that no request was sent, because there were no credentials for it.
type loginError struct{ error }

func (e loginError) Unwrap() error { return e.error }

// breakerSender is a breaker.Sender.
type breakerSender struct{ writer *writer }

// Attempt implements breaker.Sender.
func (s breakerSender) Attempt(ctx context.Context, batch *message.Batch, i int, limit time.Duration, replies *message.Batch) error {
	return s.writer.send(ctx, batch, i, min(limit, s.writer.config.RequestTimeout), replies)
}

// AppendReceiver implements breaker.Sender. The first byte says whether a path or a key follows.
func (s breakerSender) AppendReceiver(dst []byte, batch *message.Batch, i int) []byte {
	w := s.writer
	path, hasPath := batch.Meta(i, metaPath)

	switch {
	case w.templates.receiver != nil:
		dst, _ = w.templates.receiver.Append(append(dst, 'k'), batch, i, "") // fillRequest reports the error
		return dst
	case w.templates.path != nil:
		return w.appendAddress(append(dst, 'p'), batch, i)
	case w.appendsPath && hasPath:
		return append(append(dst, 'p'), path...)
	}

	return append(append(dst, 'k'), batch.Key(i)...)
}

// ShowReceiver implements breaker.Sender.
func (s breakerSender) ShowReceiver(batch *message.Batch, i int) string {
	w, receiver := s.writer, s.AppendReceiver(nil, batch, i)

	switch {
	case len(receiver) > 1 && receiver[0] == 'k':
		return "key " + w.spec.Excerpt(receiver[1:])
	case len(receiver) > 1 && w.secretURL == "":
		return w.spec.Excerpt([]byte(route.MaskURL(w.target.Scheme + "://" + w.target.Host + string(receiver[1:]))))
	}

	// The secret may be a part of the path, so fill in the template in which it is masked already.
	shown := w.showURL(w.target)
	if masked, err := route.CompileTemplate(shown); err == nil {
		address, _ := masked.Append(nil, batch, i, route.RenderOptions{})
		return w.spec.Excerpt(address)
	}

	return shown
}
