package filesink

import (
	"errors"
	"io"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/internal/typed/container"
	"github.com/mqbridge/mqb/message"
)

// writeEmpty writes a valid file without records. columns may be nil.
func (s *sink) writeEmpty(out io.Writer, columns *message.Table) error {
	if s.cfg.IsTyped() {
		return container.Options{Format: container.Format(s.cfg.Format), Compression: s.cfg.Compression, Settings: s.cfg.SchemaConfig}.WriteEmpty(out, columns)
	}

	encoder, err := format.NewEncoder(s.cfg.ContentFormat(), connectors.Claim{})
	if err != nil {
		return err
	}

	packer, err := crypt.NewPacker(s.keys, s.codec, crypt.File)
	if err != nil {
		return err
	}

	header := encoder.EmptyFile(columns)
	if packer == nil {
		_, err = out.Write(header)
		return err
	}

	defer packer.Close()

	return errors.Join(packer.Add(out, header), packer.EndMember(out))
}
