package fileconfig

import (
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/typed/container"
	"github.com/mqbridge/mqb/route"
)

// NoteKey is called by the decoder for each key that has a value.
func (c *Config) NoteKey(key string) { c.hasFormat = c.hasFormat || key == "format" }

// implyFormat lets a name such as a.parquet replace the default format.
func (c *Config) implyFormat() {
	if named := container.OfPath(c.Encryption.TrimExtension(c.Path)); named != "" && !c.hasFormat {
		c.Format = string(named)
	}
}

func (c *Config) IsTyped() bool { return c.ContentFormat().IsTyped() }

// validateTyped checks the keys of the endpoint that Parquet and Avro need or exclude.
func (c *Config) validateTyped(side route.Side) (errs []error) {
	switch {
	case c.IgnoreFolders && side == route.Output:
		errs = append(errs, errors.New("ignore_folders: has an effect only on an input"))
	case c.FolderFields && side == route.Output:
		errs = append(errs, errors.New("folder_fields: has an effect only on an input"))
	case c.FolderFields && c.IgnoreFolders:
		errs = append(errs, errors.New("folder_fields: contradicts ignore_folders (remove one of them)"))
	}

	switch outer, _ := c.CompressionOf(c.Path); {
	case !c.IsTyped():
	case side == route.Input && (c.Mode == "subscribe" || c.Mode == "group_subscribe"):
		errs = append(errs, fmt.Errorf("mode: %s is for logs of text (use consume with format: %s)", c.Mode, c.Format))
	case side == route.Input:
	case outer != compress.None:
		errs = append(errs, fmt.Errorf("path: format: %s is compressed inside the file (remove %s, and set compression)", c.Format, outer.Extension()))
	case c.Encryption != nil && c.NameBy != "source_position":
		errs = append(errs, fmt.Errorf("encryption: with format: %s, only parts can be encrypted (set name_by: source_position; in a copy, end DST with /)", c.Format))
	}

	return errs
}
