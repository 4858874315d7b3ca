package content

import (
	"errors"
	"fmt"
	"io"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/internal/typed/container"
	"github.com/mqbridge/mqb/message"
)

// Packing says how the stored bytes differ from the text.
type Packing struct {
	Keys   *crypt.Keys // nil without encryption
	Codec  compress.Codec
	Window uint64 // see WindowLimit
}

func (p Packing) IsPlain() bool { return p.Keys == nil && p.Codec == compress.None }

func (p Packing) newReader(stored io.Reader) (compress.Reader, error) {
	return crypt.NewReader(p.Keys, p.Codec, stored, p.Window)
}

// String names the outer layer.
func (p Packing) String() string {
	if p.Keys != nil {
		return "encrypted"
	}

	return string(p.Codec)
}

// isFinal reports whether an error of the reader needs no explanation, other than the name of the file.
func (p Packing) isFinal(err error) bool {
	return connectors.Classify(err) == connectors.ClassPermanent || p.Keys != nil && !errors.Is(err, io.ErrUnexpectedEOF)
}

// RefuseTyped returns an error if head is the beginning of a Parquet or Avro file.
func RefuseTyped(name string, head []byte) error {
	if found := container.OfHead(head); found != "" {
		return connectors.Permanent(fmt.Errorf("%s is %s, not text", name, found.Title()), "set format: "+string(found))
	}

	return nil
}

// WindowLimit returns the largest zstd window to accept within a budget, since each open file needs
// one. It is at least 8 MiB, which is enough for all levels of zstd except --ultra and --long.
func WindowLimit(budget *message.Budget) uint64 {
	if budget == nil {
		return compress.MaxWindow
	}

	return uint64(min(max(budget.Size()/16, 8<<20), compress.MaxWindow))
}
