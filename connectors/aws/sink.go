package aws

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/service/sns"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/aws/smithy-go/middleware"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/internal/dial/awsclient"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

type sink struct {
	client
	limit *destination.Limit

	// written has the addresses from a template that have taken a message.
	written    sync.Map
	hasWritten atomic.Bool
}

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

// findTarget checks that the queue or topic exists, unless a template names it.
func (s *sink) findTarget(ctx context.Context) (target, error) {
	service, err := s.load(ctx)
	switch {
	case err != nil:
		return nil, err
	case s.config.TopicARN == "" && s.config.hasAddressTemplate():
		return queueTarget{sqs.NewFromConfig(service)}, nil
	case s.config.TopicARN == "":
		queues, _, err := s.findQueue(ctx, types.QueueAttributeNameVisibilityTimeout)
		return queueTarget{queues}, err
	}

	topics := sns.NewFromConfig(service)
	if s.config.hasAddressTemplate() {
		return topicTarget{topics}, nil
	}

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	_, err = topics.GetTopicAttributes(ctx, &sns.GetTopicAttributesInput{TopicArn: &s.config.TopicARN})
	if err != nil && !isDenied(err) {
		return nil, s.wrapError("find topic "+s.config.TopicARN, err)
	}

	return topicTarget{topics}, nil
}

func (s *sink) noteWritten(address string) {
	if s.config.hasAddressTemplate() {
		s.written.LoadOrStore(address, true)
		s.hasWritten.Store(true)
	}
}

// mayBeStray reports whether a record may have named a queue or topic that is missing or forbidden. If it
// has taken messages before, the records wait for it.
func (s *sink) mayBeStray(address string, err error) bool {
	_, hasWorked := s.written.Load(address)
	return s.config.hasAddressTemplate() && !hasWorked && (isMissing(err) || isDenied(err))
}

func (s *sink) openWriter(target target, claim connectors.Claim) (connectors.Writer, error) {
	encoder, err := newEncoder(s, claim)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: aws: %w", s.spec.Name, err), "")
	}

	return &writer{sink: s, target: target, encoder: encoder, gate: awsclient.Gate(claim.Gate), log: claim.Log, life: wait.NewLifetime()}, nil
}

// writer is a connectors.PlainWriter.
type writer struct {
	*sink
	target   target
	encoder  *encoder
	gate     func(*middleware.Stack) error
	log      *slog.Logger
	splitter batches.Splitter

	failed connectors.RowsError // of the current Write
	// trouble is why messages of the current Write wait. After it, no more are sent.
	trouble error
	// hasPassed means that AWS has taken a message of the current Write.
	hasPassed atomic.Bool

	life wait.Lifetime
}

// Write sends messages [i, j) and waits until AWS has them all.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	w.failed, w.trouble = connectors.RowsError{}, nil
	w.hasPassed.Store(false)
	w.encoder.metadata.Reset()
	messages := make([]outgoing, 0, j-i)
	for m := i; m < j; m++ {
		encoded, err := w.encoder.encode(batch, m)
		if err != nil {
			w.failed.Add(m, badRecord(fmt.Errorf("route %s: aws: %w", w.spec.Name, err)))
			continue
		}

		messages = append(messages, encoded)
	}

	for _, round := range planRequests(messages) {
		for k, answer := range w.sendAtOnce(ctx, round) {
			if err := w.settle(ctx, round[k], answer); err != nil {
				return err
			}
		}
	}

	if w.trouble == nil {
		return w.failed.AsError()
	}

	if err := ctx.Err(); err != nil {
		return err
	}

	if len(w.failed.Rows) == j-i && !slices.ContainsFunc(w.failed.Rows, func(row connectors.RowError) bool { return !row.IsRetryable() }) {
		return batches.Cause(w.failed.Rows)
	}

	return w.failed.AsError()
}

// answer is what AWS says about a request.
type answer struct {
	results results
	err     error
	// heldBy is set instead if the request wasn't sent. It is the error of an earlier one.
	heldBy error
}

func (w *writer) sendAtOnce(ctx context.Context, requests [][]outgoing) []answer {
	var trouble atomic.Pointer[error]
	if w.trouble != nil {
		trouble.Store(&w.trouble)
	}

	answers := make([]answer, len(requests))
	var group panics.Group
	group.SetLimit(concurrentRequests)
	for k, messages := range requests {
		group.Go(func() error {
			if cause := trouble.Load(); cause != nil {
				answers[k].heldBy = *cause
				return nil
			}

			answers[k] = w.send(ctx, messages)
			if err := answers[k].err; err != nil && !blamesMessage(err) && !isInvalid(err) && !w.mayBeStray(messages[0].address, err) {
				trouble.Store(new(w.wrapWriteError(messages, err)))
			}

			return nil
		})
	}

	_ = group.Wait()
	return answers
}

func (w *writer) send(ctx context.Context, messages []outgoing) (a answer) {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()

	hook.At("keyed.before-send")
	a.results, a.err = w.target.send(ctx, messages, w.gate)
	hook.At("keyed.answered")

	if slices.Contains(a.results, nil) {
		w.hasPassed.Store(true)
		w.noteWritten(messages[0].address)
	}

	return a
}

// settle notes the messages of a request that failed. It sends them again in smaller requests if the
// answer calls for that. It returns an error only if the run must end.
func (w *writer) settle(ctx context.Context, messages []outgoing, first answer) error {
	isFirst := true
	err := w.splitter.Write(ctx, 0, len(messages), func(ctx context.Context, i, j int) error {
		if isFirst {
			isFirst = false
			return w.judge(messages, 0, first)
		}

		return w.judge(messages[i:j], i, w.send(ctx, messages[i:j]))
	})
	if err == nil {
		return nil
	}

	rows, ok := errors.AsType[*connectors.RowsError](err)
	if class := connectors.Classify(err); !ok && class != connectors.ClassConnection {
		return err
	} else if !ok {
		rows = failAll(0, len(messages), err)
	}

	for _, row := range rows.Rows {
		w.failed.Add(messages[row.Index].row, row.Err)
		if row.IsRetryable() {
			w.trouble = row.Err
		}
	}

	return nil
}

// judge returns the result of a request for batches.Splitter. offset is the index of its first message.
func (w *writer) judge(messages []outgoing, offset int, a answer) error {
	switch {
	case a.heldBy != nil:
		return a.heldBy
	case a.err == nil:
		return w.judgeEntries(messages, offset, a.results)
	}

	err := w.wrapWriteError(messages, a.err)
	switch address := messages[0].address; {
	case blamesMessage(a.err):
		return batches.HasBadRecord(err)
	case isInvalid(a.err):
		return batches.Doubtful(err)
	case !w.mayBeStray(address, a.err):
		return err
	case w.hasPassed.Load(), isMissing(a.err) && w.hasWritten.Load():
		// An earlier batch proves nothing about a denial, since all permissions may be gone by now.
		w.encoder.addresses.Forget(address)
		return failAll(offset, len(messages), badRecord(err))
	}

	return batches.Undecided(err)
}

func (w *writer) judgeEntries(messages []outgoing, offset int, entries results) error {
	hasPassed := slices.Contains(entries, nil)

	var failed connectors.RowsError
	for k, cause := range entries {
		if cause == nil {
			continue
		}

		err := w.wrapWriteError(messages, cause)
		switch {
		case blamesMessage(cause), isInvalid(cause) && hasPassed:
			err = badRecord(err)
		case isInvalid(cause):
			return batches.Doubtful(err)
		case messages[k].sharesGroup && isFIFO(messages[k].address) && slices.Contains(entries[k:], nil):
			w.log.Warn("aws: a message that failed will arrive after later ones of its group (to prevent that, give the messages keys, or set batch_size: 1)",
				"group", *messages[k].group, "error", err, logging.Surprise)
		}

		failed.Add(offset+k, err)
	}

	return failed.AsError()
}

func failAll(offset, n int, err error) *connectors.RowsError {
	rows := new(connectors.RowsError)
	for k := range n {
		rows.Add(offset+k, err)
	}

	return rows
}

func badRecord(err error) error { return &connectors.Error{Class: connectors.ClassData, Err: err} }

func (w *writer) wrapWriteError(messages []outgoing, err error) error {
	if w.config.TopicARN != "" {
		return w.wrapError("write to topic "+messages[0].address, err)
	}

	return w.wrapError("write to queue "+messages[0].address, err)
}

// Close implements connectors.Writer.
func (w *writer) Close() error { return w.life.Close() }
