package middleware

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// storeOutput is the store of keys that the output commits together with their rows.
const storeOutput = "output"

// keysByContent reports whether a message has the same key in each delivery, whatever its id is.
func (c *DeduplicationConfig) keysByContent() bool {
	return c.key != nil && c.OnMissingKey != "message_id" && !slices.ContainsFunc(c.key.Tokens(), func(token route.Token) bool {
		return token.IsMessageID()
	})
}

type inboxKeyStage struct{ config *DeduplicationConfig }

// Open implements connectors.Stage.
func (s inboxKeyStage) Open(_ context.Context, claim connectors.Claim) (connectors.Middleware, error) {
	return &inboxKeys{config: s.config, identity: claim.Identity()}, nil
}

// Close implements connectors.Stage.
func (inboxKeyStage) Close() error { return nil }

// inboxKeys gives each message its key. The inbox of the output skips the duplicates.
type inboxKeys struct {
	config   *DeduplicationConfig
	identity message.Identity
	key, id  []byte // scratch
}

// Process implements connectors.Middleware.
func (m *inboxKeys) Process(_ context.Context, b *message.Batch) error {
	var bad connectors.RowsError
	for i := range b.Len() {
		var kind string
		if m.key, kind = m.config.appendKey(m.key[:0], b, i, m.identity); kind == "" {
			bad.Add(i, m.config.missingKeyError(b.Payload(i)))
			continue
		}

		m.id = append(append(append(m.id[:0], kind...), ':'), m.key...)
		b.PutMeta(i, route.InboxKey, m.id)
	}

	growth.Trim(&m.key, &m.id)

	return bad.AsError()
}

// Close implements connectors.Middleware.
func (*inboxKeys) Close() error { return nil }
