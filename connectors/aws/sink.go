package aws

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/aws/aws-sdk-go-v2/service/sns"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/aws/smithy-go/middleware"
	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
)

// requestBytes limits the total size of the messages in a request to what every server accepts. A
// larger message is sent alone, since some servers accept it.
const requestBytes = 256 << 10

type sink struct{ client }

// Check implements connectors.Sink.
func (s *sink) Check(ctx context.Context) error {
	_, err := s.findTarget(ctx)
	return err
}

// Prepare implements connectors.Sink.
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	target, err := s.findTarget(ctx)
	if err != nil {
		return nil, err
	}

	return connectors.OpenFunc(func(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
		return s.openWriter(target, claim)
	}), nil
}

// target is a queue or a topic.
type target interface {
	// send sends up to batchEntries messages. It returns why single ones failed.
	send(ctx context.Context, messages []outgoing, gate func(*middleware.Stack) error) ([]failure, error)
}

// failure is a message of a request that failed.
type failure struct {
	id          *string
	err         error
	senderFault bool
}

func (s *sink) findTarget(ctx context.Context) (target, error) {
	if s.config.TopicARN == "" {
		queues, _, err := s.findQueue(ctx, types.QueueAttributeNameVisibilityTimeout)
		return &queueTarget{queues, s.config.queueURL()}, err
	}

	service, err := s.load(ctx)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	topics := sns.NewFromConfig(service)
	_, err = topics.GetTopicAttributes(ctx, &sns.GetTopicAttributesInput{TopicArn: &s.config.TopicARN})
	if err != nil && !isDenied(err) {
		return nil, s.wrapError("find topic "+s.config.TopicARN, err)
	}

	return &topicTarget{topics, s.config.TopicARN}, nil
}

func (s *sink) openWriter(target target, claim connectors.Claim) (connectors.Writer, error) {
	encoder, err := newEncoder(s.config, claim)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: aws: %w", s.spec.Name, err), "")
	}

	return &writer{sink: s, target: target, encoder: encoder, gate: claim.Gate, life: wait.NewLifetime()}, nil
}

// writer is a connectors.PlainWriter.
type writer struct {
	*sink
	target  target
	encoder *encoder
	gate    func() error

	mu      sync.Mutex
	refused *connectors.RowsError // of the current Write

	life wait.Lifetime
}

// Write sends messages [i, j) and waits until AWS has them all.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	w.refused = new(connectors.RowsError)
	messages := make([]outgoing, 0, j-i)
	for m := i; m < j; m++ {
		encoded, err := w.encoder.encode(batch, m)
		if err != nil {
			w.refuse(m, fmt.Errorf("route %s: aws: %w", w.spec.Name, err))
			continue
		}

		messages = append(messages, encoded)
	}

	var requests errgroup.Group
	requests.SetLimit(concurrentRequests)
	if w.config.isFIFO() {
		requests.SetLimit(1) // in order
	}

	failed, fail := context.WithCancel(ctx)
	defer fail()
	for len(messages) > 0 && failed.Err() == nil {
		n := requestLength(messages)
		chunk := messages[:n]
		messages = messages[n:]
		requests.Go(func() error {
			if w.config.isFIFO() && failed.Err() != nil {
				return nil // Messages after a failed one would change the order.
			}

			err := w.sendMessages(ctx, chunk)
			if err != nil {
				fail()
			}

			return err
		})
	}

	if err := requests.Wait(); err != nil {
		return err
	}

	return cmp.Or(w.refused.AsError(), ctx.Err())
}

// requestLength returns how many of the messages fit into one request.
func requestLength(messages []outgoing) int {
	size := 0
	for i := range messages {
		if size += messages[i].size; i > 0 && size > requestBytes || i == batchEntries {
			return i
		}
	}

	return len(messages)
}

func (w *writer) refuse(row int, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refused.Add(row, &connectors.Error{Class: connectors.ClassData, Err: err})
}

// sendMessages sends the messages of one request.
func (w *writer) sendMessages(ctx context.Context, messages []outgoing) error {
	hook.At("keyed.before-send")
	failures, err := w.sendOnce(ctx, messages)
	hook.At("keyed.answered")

	operation := "write to " + w.describeTarget()
	if err != nil && !isRefusal(err) {
		return w.wrapError(operation, err)
	}

	if err != nil && len(messages) == 1 {
		w.refuse(messages[0].row, w.wrapError(operation, err))
		return nil
	}

	if err != nil { // AWS doesn't say which one it refuses.
		for i := range messages {
			if err := w.sendMessages(ctx, messages[i:i+1]); err != nil {
				return err
			}
		}

		return nil
	}

	for _, failure := range failures {
		err := w.wrapError(operation, failure.err)
		row := indexOf(failure.id, len(messages))
		if !failure.senderFault || !isRefusal(failure.err) || row < 0 {
			return err
		}

		w.refuse(messages[row].row, err)
	}

	return nil
}

// sendOnce checks the gate before each attempt of the SDK.
func (w *writer) sendOnce(ctx context.Context, messages []outgoing) ([]failure, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	return w.target.send(ctx, messages, func(stack *middleware.Stack) error {
		return stack.Finalize.Insert(middleware.FinalizeMiddlewareFunc("Gate", func(ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler) (middleware.FinalizeOutput, middleware.Metadata, error) {
			if err := w.gate(); err != nil {
				return middleware.FinalizeOutput{}, middleware.Metadata{}, err
			}

			return next.HandleFinalize(ctx, in)
		}), "Retry", middleware.After)
	})
}

func (w *writer) describeTarget() string {
	if w.config.TopicARN != "" {
		return "topic " + w.config.TopicARN
	}

	return "queue " + w.config.queueURL()
}

// isRefusal reports whether AWS doesn't accept a message as it is.
func isRefusal(err error) bool {
	switch codeOf(err) {
	case "BatchRequestTooLong", "InvalidMessageContents", "InvalidParameterValue", "InvalidParameter",
		"InvalidAttributeValue", "InvalidAttributeName", "MessageTooLong":
		return true
	}

	return false
}

// Close implements connectors.Writer.
func (w *writer) Close() error { return w.life.Close() }
