package objectstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/container"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func (c *Config) isTyped() bool { return format.Config{Format: c.Format}.IsTyped() }

// namedFormat returns the format in a URL that ends like a.parquet, or "" if the key format is set.
func (c *Config) namedFormat() (name string, isFolder bool) {
	at, err := parseLocation(c.URL)
	if err != nil || c.hasFormat {
		return "", false
	}

	return string(container.OfPath(contentExtension(at.Prefix))), at.IsFolder
}

// formatRemarks warns that the URL of an output doesn't choose its format, unlike that of an input.
func (c *Config) formatRemarks() []string {
	if named, _ := c.namedFormat(); named != "" {
		return []string{fmt.Sprintf("the URL ends in .%[1]s, but the objects under it are JSON lines (set format: %[1]s, or format: normal to keep them)", named)}
	}

	return nil
}

// givenCompression returns "" for the default, which differs between formats.
func (c *Config) givenCompression() string {
	if c.Compression == string(compress.None) && !c.hasCompression {
		return ""
	}

	return c.Compression
}

// TakesLetters says why this output cannot be a dlq. It returns nil if it can.
func (c *Config) TakesLetters(any) *route.ConfigError {
	if !c.isTyped() {
		return nil
	}

	return &route.ConfigError{Field: "object_store.format", Msg: "cannot hold dead letters: a letter keeps a payload that fits no schema", Hint: "use format: json"}
}

// isMarker reports whether an input skips a key, such as _SUCCESS.
func (s *source) isMarker(key string) bool {
	return key != s.selection.single && fileconfig.IsMarker(strings.TrimPrefix(key, s.selection.folder), s.selection.pattern, s.config.isTyped())
}

// writeTyped makes an object of messages [i, j), and another one wherever the schema has to widen.
func (w *batchWriter) writeTyped(ctx context.Context, batch *message.Batch, i, j int) (err error) {
	var refused connectors.RowsError
	for i < j {
		if i, err = w.encodeFile(batch, i, j, &refused); err != nil {
			w.files.Discard()
			return fmt.Errorf("route %s: object_store: %w", w.claim.Route, err)
		}

		if len(w.text) == 0 {
			continue
		}

		if err := w.putOrSplit(ctx); err != nil {
			return err
		}
	}

	return refused.AsError()
}

// encodeFile puts a file into w.text, and returns the first message that is left.
func (w *batchWriter) encodeFile(batch *message.Batch, i, j int, refused *connectors.RowsError) (int, error) {
	content := bytes.NewBuffer(w.text[:0])
	for file := w.files.AddFile(content); i < j; {
		n, err := w.files.Append(file, batch, i, j)
		if i += n; err == nil || errors.Is(err, typed.ErrWiderSchema) {
			break
		}

		bad, ok := errors.AsType[*typed.RecordError](err)
		if !ok {
			return i, err
		}

		refused.Add(i, bad.Err)
		i++
	}

	err := w.files.EndFiles()
	if err == nil {
		w.text = content.Bytes()
	}

	return i, err
}
