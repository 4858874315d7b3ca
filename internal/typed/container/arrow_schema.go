package container

import (
	"encoding/base64"
	"fmt"
	"io"

	"github.com/mqbridge/mqb/internal/typed/arrowschema"
)

// checkArrowTypes refuses a file with Arrow types that new records could break. For example, polars reads a
// new label of an Enum as null, and no reader opens a fixed-size list with another length.
func checkArrowTypes(file *io.SectionReader) error {
	footer, err := readFooter(file)
	if err != nil {
		return err
	}

	for _, entry := range footer.KeyValueMetadata {
		if entry.Key != arrowschema.Key {
			continue
		}

		encoded, err := base64.StdEncoding.DecodeString(entry.Value)
		if err != nil {
			return arrowschema.ErrDamaged
		}

		return checkArrowSchema(encoded)
	}

	return nil
}

func checkArrowSchema(encoded []byte) error {
	const maxFields = 1 << 16

	columns, err := arrowschema.Parse(encoded, maxFields)
	for _, column := range columns {
		if kind := arrowOnlyType(column); kind != "" {
			return fmt.Errorf("its column %.100q has a %s of Arrow, which mqb doesn't write", column.Name, kind)
		}
	}

	return err
}

// arrowOnlyType returns "" if the field's Parquet type says enough about its values.
func arrowOnlyType(field arrowschema.Field) string {
	switch {
	case field.IsDictionary:
		return "categorical"
	case field.Kind == arrowschema.FixedSizeList:
		return "fixed-size list"
	case field.Kind == arrowschema.Duration:
		return "duration"
	}

	for _, child := range field.Children {
		if kind := arrowOnlyType(child); kind != "" {
			return kind
		}
	}

	return ""
}
