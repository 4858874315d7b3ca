package nats

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// consumerMark is the description of a consumer that mqb has created.
const consumerMark = "created by mqb"

var _ connectors.LeftoverLister = (*queueSource)(nil)

// Leftovers implements connectors.LeftoverLister.
func (s *queueSource) Leftovers() []connectors.Leftover {
	return []connectors.Leftover{{
		Kind: "durable consumer", Name: s.config.Consumer, Place: s.describeStream() + " at " + route.MaskURL(s.config.URL),
		Advice: "a stream with the retention interest keeps messages for it; use nats consumer rm",
		Locate: s.locateStream, Remove: s.deleteConsumer,
	}}
}

func (s *queueSource) locateStream(ctx context.Context) (string, error) {
	_, stream, err := s.findStream(ctx)
	if err != nil {
		return "", err
	}

	return stream.CachedInfo().Config.Name, nil
}

func (s *queueSource) deleteConsumer(ctx context.Context, _ connectors.EndedRoute) error {
	conn, stream, err := s.findStream(ctx)
	if err != nil {
		return err
	}

	consumer, err := stream.Consumer(ctx, s.config.Consumer)
	switch {
	case errors.Is(err, jetstream.ErrConsumerNotFound):
		return nil
	case err != nil:
		return conn.wrapError("find "+s.describeConsumer(), err)
	case consumer.CachedInfo().Config.Description != consumerMark:
		return connectors.KeptError(`it lacks the description "` + consumerMark + `"`)
	case consumer.CachedInfo().NumWaiting > 0:
		return connectors.KeptError("another client is reading it")
	}

	if err := stream.DeleteConsumer(ctx, s.config.Consumer); err != nil {
		return conn.wrapError("delete "+s.describeConsumer(), err)
	}

	return nil
}
