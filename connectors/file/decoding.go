package file

import (
	"io"
	"os"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/internal/codec"
	"github.com/mqbridge/mqb/message"
)

// newContent returns the content of an open file.
func (s *source) newContent(f *os.File, live bool, budget *message.Budget, maxRecord int64, found *format.Findings) (content, error) {
	compression, err := codec.Of(s.cfg.Compression, f.Name())
	if err == nil && !live {
		err = checkExtension(f.Name()) // the path may be a pattern
	}

	if err != nil {
		return nil, connectors.Permanent(err, "")
	}

	if live {
		p, err := newPipe(f, compression, windowLimit(budget))
		if err != nil {
			return nil, err
		}

		return newStream(s.newTextFeed(p, found), true, budget, maxRecord), nil
	}

	if compression == codec.None {
		if isPlain, _ := s.cfg.contentFormat().IsPlain(f); isPlain {
			return &plainFile{file: f}, nil
		}
	}

	return newStream(s.newTextFeed(newFileFeed(f, compression, windowLimit(budget)), found), false, budget, maxRecord), nil
}

// newTextFeed turns a feed of bytes into a feed of text.
func (s *source) newTextFeed(f feed, found *format.Findings) feed {
	return textFeed{f, format.NewTextReader(s.cfg.contentFormat(), f, found)}
}

type textFeed struct {
	feed
	text io.Reader
}

func (f textFeed) Read(p []byte) (int, error) { return f.text.Read(p) }

// detectContent replaces the content if the file turns out to need decoding. When the file was
// opened, it was too short to tell. Nothing has been read from it yet. ok is false while the file
// is still too short.
func (r *reader) detectContent(final bool) (ok bool, err error) {
	if _, plain := r.content.(*plainFile); !plain || r.position.Offset > 0 {
		return true, nil
	}

	if plain, decided := r.source.cfg.contentFormat().IsPlain(r.file); plain {
		return decided || final, nil
	}

	c, err := r.source.newContent(r.file, r.isPipe, r.budget, r.maxRecordBytes, &r.findings)
	if err != nil {
		return false, err
	}

	r.deletion.mu.Lock()
	defer r.deletion.mu.Unlock()
	r.content = c
	return true, nil
}
