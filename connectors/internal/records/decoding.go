package records

import (
	"io"
	"os"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records/content"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/message"
)

// checkMagic returns an error if the beginning of a file shows that the input lacks its keys or its format.
func (s *Input) checkMagic(f content.File) error {
	if s.keys != nil {
		return nil
	}

	head, err := disk.ReadHead(f)
	if err != nil {
		return err
	}

	if err := content.RefuseTyped(f.Name(), head); err != nil && !s.Config.IsTyped() {
		return err
	}

	if len(s.Spec.Input.Middlewares) > 0 && !crypt.BeginsFrame(head) {
		return nil // an envelope may be the first payload, which a middleware decrypts
	}

	return crypt.CheckPlain(f.Name(), head)
}

// newContent returns the content of an open file.
func (s *Input) newContent(f content.File, live bool, budget *message.Budget, maxRecord int64, found *format.Findings) (content.Reader, error) {
	compression, err := s.Config.CompressionOf(f.Name())
	if err == nil && !live {
		err = s.Config.CheckExtension(f.Name()) // the path may be a pattern
	}

	if err != nil {
		return nil, connectors.Permanent(err, "")
	}

	packed := content.Packing{Keys: s.keys, Codec: compression, Window: content.WindowLimit(budget)}
	if live {
		p, err := content.NewPipe(f.(*os.File), packed)
		if err != nil {
			return nil, err
		}

		p.IsText = true
		return content.NewStream(s.newTextFeed(p, found), true, budget, maxRecord), nil
	}

	if packed.IsPlain() {
		if isPlain, _ := s.Config.ContentFormat().IsPlain(f); isPlain {
			return &content.PlainFile{File: f}, nil
		}
	}

	return content.NewStream(s.newTextFeed(content.NewFileFeed(f, packed), found), false, budget, maxRecord), nil
}

// newTextFeed turns a feed of bytes into a feed of text.
func (s *Input) newTextFeed(f content.Feed, found *format.Findings) content.Feed {
	return textFeed{f, format.NewTextReader(s.Config.ContentFormat(), f, found)}
}

type textFeed struct {
	content.Feed
	text io.Reader
}

func (f textFeed) Read(p []byte) (int, error) { return f.text.Read(p) }

// detectContent replaces the content if the file turns out to need decoding. When the file was
// opened, it was too short to tell. Nothing has been read from it yet. ok is false while the file
// is still too short.
func (r *Reader) detectContent(final bool) (ok bool, err error) {
	if r.isPipe || r.position.Offset > 0 {
		return true, nil
	}

	if err := r.input.checkMagic(r.file); err != nil {
		return false, err
	}

	if _, plain := r.content.(*content.PlainFile); !plain {
		return true, nil
	}

	if plain, decided := r.input.Config.ContentFormat().IsPlain(r.file); plain {
		return decided || final, nil
	}

	c, err := r.input.newContent(r.file, r.isPipe, r.budget, r.maxRecordBytes, &r.findings)
	if err != nil {
		return false, err
	}

	r.content = c
	return true, nil
}
