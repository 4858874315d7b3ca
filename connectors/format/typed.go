package format

import (
	"fmt"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/typed"
)

// Formats whose files have a schema.
const (
	Parquet = "parquet"
	Avro    = "avro"
)

// FileEncoder writes whole files of a format with a schema.
type FileEncoder = typed.FileEncoder

// IsTyped reports whether files have a schema. A FileEncoder writes them, not an Encoder.
func (c Config) IsTyped() bool { return c.Format == Parquet || c.Format == Avro }

// NewFileEncoder returns the FileEncoder of a run. state is the State of an earlier one, or nil.
func NewFileEncoder(cfg Config, _ connectors.Claim, _ []byte) (FileEncoder, error) {
	return nil, fmt.Errorf("format %s has no encoder", cfg.Format)
}
