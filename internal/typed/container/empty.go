package container

import (
	"errors"
	"io"

	"github.com/mqbridge/mqb/internal/typed/avro"
	"github.com/mqbridge/mqb/message"
)

// WriteEmpty writes a file without records. It has the columns of the settings and of a table, which may be nil.
func (o Options) WriteEmpty(out io.Writer, table *message.Table) error {
	if table == nil && len(o.Settings.Schema) == 0 {
		return errors.New("no record has arrived, so the columns are unknown (name them with the setting schema)")
	}

	model, _, err := o.encodeNulls(nil, table)
	if err != nil {
		return err
	}

	if o.Format == Parquet {
		copier, err := newParquetCopier(out, model, io.NewSectionReader(model, 0, 0))
		if err != nil {
			return err
		}

		return copier.finish()
	}

	header, err := avro.ReadHeader(model, model.Size())
	if err != nil {
		return err
	}

	_, err = io.CopyN(out, model, header.Size)
	return err
}
