package file

import (
	"errors"
	"io"
	"os"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/internal/codec"
	"github.com/mqbridge/mqb/internal/crypt"
	"github.com/mqbridge/mqb/message"
)

// prepareDecoding derives what all readers share from the configuration.
func (s *source) prepareDecoding() (err error) {
	if s.cfg.IsCSV() {
		s.table = s.cfg.CSV.Table()
	}

	s.keys, err = s.cfg.Encryption.Keys()
	return err
}

// packing says how the stored bytes differ from the text.
type packing struct {
	keys   *crypt.Keys // nil without encryption
	codec  codec.Codec
	window uint64 // see windowLimit
}

func (p packing) isPlain() bool { return p.keys == nil && p.codec == codec.None }

func (p packing) newReader(stored io.Reader) (codec.Reader, error) {
	return crypt.NewReader(p.keys, p.codec, stored, p.window)
}

// String names the outer layer.
func (p packing) String() string {
	if p.keys != nil {
		return "encrypted"
	}

	return string(p.codec)
}

// isFinal reports whether an error of the reader needs no explanation, other than the name of the file.
func (p packing) isFinal(err error) bool {
	return connectors.Classify(err) == connectors.ClassPermanent || p.keys != nil && !errors.Is(err, io.ErrUnexpectedEOF)
}

// checkMagic returns an error if the beginning of a file shows that the input lacks its keys or its format.
func (s *source) checkMagic(f storedFile) error {
	if s.keys != nil {
		return nil
	}

	head, err := readHead(f)
	if err != nil {
		return err
	}

	if err := refuseTyped(f.Name(), head); err != nil && !s.cfg.isTyped() {
		return err
	}

	if len(s.spec.Input.Middlewares) > 0 && !crypt.BeginsFrame(head) {
		return nil // an envelope may be the first payload, which a middleware decrypts
	}

	return crypt.CheckPlain(f.Name(), head)
}

// newContent returns the content of an open file.
func (s *source) newContent(f storedFile, live bool, budget *message.Budget, maxRecord int64, found *format.Findings) (content, error) {
	compression, err := s.cfg.compressionOf(f.Name())
	if err == nil && !live {
		err = s.cfg.checkExtension(f.Name()) // the path may be a pattern
	}

	if err != nil {
		return nil, connectors.Permanent(err, "")
	}

	packed := packing{keys: s.keys, codec: compression, window: windowLimit(budget)}
	if live {
		p, err := newPipe(f.(*os.File), packed)
		if err != nil {
			return nil, err
		}

		p.isText = true
		return newStream(s.newTextFeed(p, found), true, budget, maxRecord), nil
	}

	if packed.isPlain() {
		if isPlain, _ := s.cfg.contentFormat().IsPlain(f); isPlain {
			return &plainFile{file: f}, nil
		}
	}

	return newStream(s.newTextFeed(newFileFeed(f, packed), found), false, budget, maxRecord), nil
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
	if r.isPipe || r.position.Offset > 0 {
		return true, nil
	}

	if err := r.source.checkMagic(r.file); err != nil {
		return false, err
	}

	if _, plain := r.content.(*plainFile); !plain {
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
