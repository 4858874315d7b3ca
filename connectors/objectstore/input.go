package objectstore

import (
	"reflect"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// InputConfig has the keys that only inputs use.
type InputConfig struct {
	Partitions      int           `yaml:"partitions" default:"1" min:"1" max:"256" doc:"Inputs: into how many partitions the objects are divided, by a hash of their keys. Partitions spread over the nodes. A new number needs --position earliest, which reads all objects again. With faithful_copy, the backup decides the partitions."`
	PollingInterval time.Duration `yaml:"polling_interval_ms" min:"1ms" doc:"Inputs: the time between listings, for each 1,000 objects under the prefix. The default is 1000."`
	MaxUpload       time.Duration `yaml:"max_upload_ms" default:"60000" min:"0ms" doc:"Inputs: how long after its modification time an object may become visible. Later ones are found too, but many of them at once stop the partition. A partition that gets more than 1,024 objects within this time reads the rest when they are older. A late object is always read if its partition has fewer than 512 newer ones."`
	MaxObjectBytes  route.Bytes   `yaml:"max_object_bytes" doc:"Inputs: a larger object stops its partition. By default there is no limit, because objects are streamed."`
	OnDecodeError   string        `yaml:"on_decode_error" enum:"fail|skip" doc:"Inputs: what to do if an object cannot be decrypted, decompressed or split into records. fail, the default, stops its partition. skip drops the rest of the object with a warning. Single bad records follow on_error. In mq-bridge, the default is skip."`
	Encoding        string        `yaml:"encoding" doc:"Inputs: the encoding of the text, as for file."`
	Delimiter       string        `yaml:"delimiter" doc:"Inputs: what ends a record, as for file. The default is a newline."`
	SourceMetadata  bool          `yaml:"source_metadata" doc:"Inputs: add the metadata mqb.src.file_path, such as s3://bucket/key, and mqb.src.file_record, which counts from 0 in each object."`
	IgnoreFolders   bool          `yaml:"ignore_folders" doc:"Inputs: don't add a field for a folder such as day=2026-12-25/, and don't mention it."`
	FolderFields    bool          `yaml:"folder_fields" doc:"Inputs: records get a text field for each folder such as day=2026-12-25/, unless they have that field. This is the default for parquet and avro."`
	CursorID        string        `yaml:"cursor_id" doc:"Inputs: accepted for compatibility, without effect. Each route has its own position."`

	isInput bool
}

const defaultPolling = time.Second

// inputCapabilities describes the input. As with the rows of a table, a record keeps its id, but not its
// number: an object that arrives before the records are read again may come first.
func inputCapabilities(config any) route.SourceCapabilities {
	return route.SourceCapabilities{
		Resume: route.ResumeAtPosition, StableIdentity: true, Mutable: true, CountsRows: true, Changing: true, Renumbers: true,
		NumberedPosition: true, EndsItself: true, LagInBytes: true, Timed: true, Previewable: true, Locality: config.(*Config).locality(),
		Faithful: config.(*Config).isFaithful,
	}
}

// Division says how an input divides its objects. The catalog keeps no position over a change of it.
func (c *Config) Division(*route.Spec, func() []connectors.Partition) string {
	if c.isFaithful {
		return "the partitions of its backup"
	}

	return wording.Count(c.Partitions, "partition")
}

// DividedPrefix returns how the URLs of all objects of an input begin. It is "" if the URL is invalid.
func (c *Config) DividedPrefix() string {
	objects, err := parseSelection(c.URL)
	if err != nil {
		return ""
	}

	return objects.Root + objects.listPrefix()
}

// fileConfig returns the settings with which "file" would read the objects.
func (c *Config) fileConfig() *fileconfig.Config {
	config := &fileconfig.Config{
		Path: "objects", Format: c.Format, Encoding: c.Encoding, Delimiter: c.Delimiter, CSV: c.CSV,
		Encryption: c.Encryption, SourceMetadata: c.SourceMetadata, IgnoreFolders: c.IgnoreFolders, FolderFields: c.FolderFields, SchemaConfig: c.SchemaConfig,
	}
	if c.Compression != string(compress.None) { // otherwise the extension of each key decides
		config.Compression = c.Compression
	}

	if c.isFaithful {
		_ = config.ChooseFaithful(route.Input) // it has accepted these settings before
	}

	return config
}

// NotationKeys returns the keys of an input that have an effect only on outputs with typed columns.
func (c *Config) NotationKeys() []string { return c.CSV.NotationKeys() }

// CellTable implements route.CellReporter.
func (c *Config) CellTable() *message.Table { return c.fileConfig().CellTable() }

// HasBlankLines reports whether an input treats blank lines as records.
func (c *Config) HasBlankLines() bool { return c.fileConfig().HasBlankLines() }

// inputRemarks warns about the keys of outputs, which an input that reads them back may have copied.
func (c *Config) inputRemarks() []string {
	if c.isTyped() && c.fileConfig().Compression != "" {
		return c.fileConfig().Remarks(route.Input)
	}

	if c.NameBy == nameAuto && !c.Idempotency && c.DatePartition && c.DateStyle != "hive" {
		return nil
	}

	return []string{"name_by, idempotency and date_partition have no effect on an input, which reads objects of all names"}
}

// validateInput checks an input.
func (c *Config) validateInput() []error {
	c.isInput = true
	if named, isFolder := c.namedFormat(); named != "" && !isFolder {
		c.Format = named
	}

	errs := c.fileConfig().Validate(route.Input)
	if _, parameters, _ := blob.ParseURL(c.URL); parameters["permissions"] != "" {
		errs = append(errs, &route.ConfigError{Field: "url", Msg: "permissions is supported only on outputs", Hint: "remove it"})
	}

	if _, err := parseSelection(c.URL); err != nil {
		errs = append(errs, &route.ConfigError{Field: "url", Msg: err.Error(), Hint: kindOf(c.URL).example})
	}

	return errs
}

// refuseInputKeys reports the keys of inputs that an output sets to something other than their default.
func (c *Config) refuseInputKeys() (errs []error) {
	var defaults InputConfig
	route.SetDefaults(&defaults)
	defaults.OnDecodeError, defaults.PollingInterval = "skip", defaultPolling // mq-bridge saves them on both sides

	given, unset := reflect.ValueOf(c.InputConfig), reflect.ValueOf(defaults)
	for i := range given.NumField() {
		key := given.Type().Field(i).Tag.Get("yaml")
		if value := given.Field(i); key != "" && !value.IsZero() && !value.Equal(unset.Field(i)) {
			errs = append(errs, &route.ConfigError{Field: key, Msg: "is supported only on inputs", Hint: "remove it"})
		}
	}

	return errs
}

// completeInputURI lets the extension of an object or of a pattern choose the format, as for files.
func completeInputURI(uri *route.URIConfig) {
	raw, _ := uri.Get("url")
	if at, err := parseLocation(raw); err == nil && uri.Side == route.Input && !at.IsFolder && hasRecordExtension(at.Prefix) {
		fileconfig.CompleteURI(uri, at.Prefix)
	}
}

// hasRecordExtension tells the name of an object from a folder such as v1.2.
func hasRecordExtension(name string) bool {
	switch contentExtension(name) {
	case ".csv", ".tsv", ".json", ".jsonl", ".ndjson", ".txt", ".log":
		return true
	}

	return false
}

// contentExtension returns the extension in lower case, without those of compression and encryption.
func contentExtension(name string) string {
	return compress.ContentExtension(strings.TrimSuffix(strings.ToLower(name), crypt.Extension))
}
