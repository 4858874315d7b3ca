package static

import (
	"context"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func (c *Config) openWriter(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
	options := route.RenderOptions{JSON: c.Raw && c.isJSON(), ShortNumbers: true, Identity: claim.Identity()}
	return &writer{config: c, names: slices.Sorted(maps.Keys(c.Metadata)), options: options}, nil
}

// writer is a connectors.ReplyWriter and a connectors.ConcurrentWriter.
type writer struct {
	config  *Config
	names   []string // of the metadata, sorted
	options route.RenderOptions
}

func (*writer) Write(context.Context, *message.Batch, int, int) error { return nil }

func (w *writer) WriteReply(_ context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	var text, quoted []byte
	for ; i < j; i++ {
		text, _ = w.config.body.Append(text[:0], batch, i, w.options) // missing values are empty
		reply := text
		if !w.config.Raw {
			quoted = jsontext.AppendString(quoted[:0], text)
			reply = quoted
		}

		replies.Append(reply, batch.Msg(i).Ordinal, batch.Msg(i).Next)
		for _, name := range w.names {
			replies.AddMeta(name, []byte(w.config.Metadata[name]))
		}
	}

	return nil
}

func (*writer) WritesConcurrently() {}
func (*writer) Close() error        { return nil }
