package nats

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/message"
)

type source struct{ client }

var (
	_ connectors.Connector = (*source)(nil)
	_ connectors.Seeker    = (*source)(nil)
)

// Partitions returns one partition: a stream has one order.
func (s *source) Partitions(context.Context) ([]connectors.Partition, error) {
	name := cmp.Or(s.config.Stream, s.config.Subject)
	return []connectors.Partition{{ID: name, PartSource: name}}, nil
}

// Connect implements connectors.Connector.
func (s *source) Connect(context.Context) error {
	_, err := s.connect()
	return err
}

// Check implements connectors.Source.
func (s *source) Check(ctx context.Context) error {
	_, err := s.Identify(ctx, connectors.Partition{}, "")
	return err
}

// Identify implements connectors.Source.
func (s *source) Identify(ctx context.Context, p connectors.Partition, recorded string) (string, error) {
	if s.config.NoJetStream {
		return "", s.Connect(ctx)
	}

	_, stream, err := s.findStream(ctx)
	if err != nil {
		return "", err
	}

	return s.checkIdentity(stream, p, recorded)
}

// checkIdentity names a stream by the time of its creation. A stream that was deleted and
// created again counts from 1 again, so the old position means nothing in it.
func (s *source) checkIdentity(stream jetstream.Stream, p connectors.Partition, recorded string) (string, error) {
	info := stream.CachedInfo()
	if info.Config.Retention != jetstream.LimitsPolicy && s.config.isPreview {
		return "", connectors.Permanent(fmt.Errorf("route %s: nats: a preview could take messages from %s, which is a queue", s.spec.Name, s.describeStream()), "preview a mirror with the retention limits")
	}

	if info.Config.Retention != jetstream.LimitsPolicy {
		return "", s.wrapError("read "+s.describeStream(), errRetention)
	}

	identity := fmt.Sprintf("nats:%s/%d", info.Config.Name, info.Created.UnixNano())
	if recorded != "" && recorded != identity {
		err := fmt.Errorf("it was deleted and created again: %w", connectors.ErrGap)
		return "", s.wrapError("read "+s.describeStream(), fault.WithHint(err, remedy.InputReplaced(remedy.Partition{Spec: s.spec, ID: p.ID}, "stream")))
	}

	return identity, nil
}

// Seek implements connectors.Seeker.
func (s *source) Seek(ctx context.Context, _ connectors.Partition, value string) (message.Position, error) {
	_, stream, err := s.findStream(ctx)
	if err != nil {
		return message.Position{}, err
	}

	first, end := streamBounds(stream.CachedInfo())
	switch value {
	case "earliest":
		return positionAt(first), nil
	case "latest":
		return positionAt(end), nil
	}

	next, err := strconv.ParseInt(value, 10, 64)
	if err != nil || next < first || next > end {
		return message.Position{}, connectors.Permanent(fmt.Errorf("%q is not a sequence from %d to %d, which %s has", value, first, end, s.describeStream()), "")
	}

	return positionAt(next), nil
}

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	s.config.TLS.WarnInsecure(claim.Log, "nats")
	switch {
	case s.config.RequestReply:
		return s.openService(claim)
	case s.config.NoJetStream:
		return s.openSubscription(claim)
	}

	return s.openStream(ctx, claim)
}

// streamBounds returns the oldest sequence of a stream and the one that comes next.
func streamBounds(info *jetstream.StreamInfo) (first, end int64) {
	return max(1, int64(info.State.FirstSeq)), int64(info.State.LastSeq) + 1
}

func positionAt(next int64) message.Position { return message.Position{Sort: message.SortKey(next)} }
