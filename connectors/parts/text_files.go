package parts

import (
	"io"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/message"
)

// textFiles is the typed.FileEncoder of lines, envelopes and CSV.
type textFiles struct {
	config format.Config
	claim  connectors.Claim
	files  []io.Writer
	// encoders has one for each file, since each has its own header. Later sets use them again.
	encoders []*format.Encoder
	text     []byte
}

func (w *setWriter) newFileEncoder() (typed.FileEncoder, error) {
	switch config := w.options.Format; {
	case !config.IsTyped():
		return &textFiles{config: config, claim: w.claim}, nil
	case w.namer != nil:
		return format.NewFolderEncoder(config, w.claim, w.schema)
	default:
		return format.NewFileEncoder(config, w.claim, w.schema)
	}
}

func (t *textFiles) AddFile(w io.Writer) int {
	t.files = append(t.files, w)
	return len(t.files) - 1
}

func (t *textFiles) Append(file int, batch *message.Batch, i, j int) (int, error) {
	for len(t.encoders) <= file {
		encoder, err := format.NewEncoder(t.config, t.claim)
		if err != nil {
			return 0, err
		}

		t.encoders = append(t.encoders, encoder)
	}

	for m := i; m < j; m++ {
		var refused *connectors.RowsError
		if t.text, refused = t.encoders[file].AppendAllOrNone(t.text[:0], batch, m, m+1); refused != nil {
			return m - i, &typed.RecordError{Err: refused.Rows[0].Err}
		}

		if _, err := t.files[file].Write(t.text); err != nil {
			return m - i, err
		}
	}

	return j - i, nil
}

func (t *textFiles) EndFiles() error {
	t.Discard()
	return nil
}

func (t *textFiles) Discard() {
	for _, encoder := range t.encoders[:min(len(t.files), len(t.encoders))] {
		encoder.StartFile()
	}

	t.files = nil
}

func (*textFiles) State() []byte { return nil }
