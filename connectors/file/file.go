package file

import (
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/codec"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint's configuration, as source or as sink.
type Config struct {
	Path           string            `yaml:"path" names:"file" doc:"Source: a file, or a pattern such as logs/*.csv, where each file is a partition; ** matches directories, but follows no links. A named pipe, or - for standard input, is read once. Sink: the file to append to, a pipe, or - for standard output; ${partition} becomes the name of the partition. With name_by: source_position: the directory of the parts."`
	Format         string            `yaml:"format" default:"normal" doc:"normal: JSON envelopes with id, metadata and the payload as text or base64 (also called text, envelope or envelope_text). json: envelopes with the payload as a JSON value (also envelope_json). raw: payloads only (also payload). csv: one record per row. parquet, avro: [files with a schema](../files.md#read-parquet-and-avro), and the default for paths with these extensions. Sources read a line that is not an envelope as a payload. strict_json: like json, but a line that is not JSON is a bad record. With normal and json, they also read arrays of records, and objects that span lines. auto (sources) does that too, and reads any other text like raw."`
	Encoding       string            `yaml:"encoding" doc:"Sources: the encoding of the text, for example windows-1252, utf-16le or shift_jis. A byte order mark overrides it. The default is UTF-8, but raw lines may hold any bytes. A record that is not valid in its encoding is a bad record (on_error)."`
	Delimiter      string            `yaml:"delimiter" doc:"What ends a record: one or more characters, or one byte in hex (0x1e). The default is a newline. Sinks with normal and json need a control character in it, because others may occur in an envelope. Sources read csv with LF, CRLF or CR."`
	Compression    string            `yaml:"compression" enum:"none|gzip|zstd|lz4|snappy" doc:"How the files are compressed. The default depends on the extension of the path (.gz, .zst, .lz4). With parquet and avro it is the codec inside the file, and snappy by default."`
	Encryption     *EncryptionConfig `yaml:"encryption" doc:"Encrypts or decrypts the files, in the format of mq-bridge. Compression comes before encryption."`
	Mode           string            `yaml:"mode" default:"consume" doc:"Sources: consume reads each file from its beginning, and resumes where it stopped. group_subscribe does the same, and adds the metadata file_offset: the byte after the record. subscribe skips the records that a single file has when the route first opens it, and later resumes where it stopped. A copy that ends, and later inputs of a sequence, skip nothing."`
	ReadFromTail   bool              `yaml:"read_from_tail" doc:"Sources with group_subscribe: begin at the end of the file, as subscribe does."`
	GroupID        string            `yaml:"group_id" doc:"Has no effect, because each route has its own position."`
	SourceMetadata bool              `yaml:"source_metadata" doc:"Sources: add the metadata mqb.src.file_path and mqb.src.file_record, which counts from 0."`
	NameBy         string            `yaml:"name_by" default:"auto" doc:"Sinks: auto (or write_time) appends to the file at path. source_position writes immutable parts into the directory at path, and names them after their records."`
	Idempotency    bool              `yaml:"idempotency" doc:"Sinks: true turns name_by: auto into source_position."`
	Fsync          string            `yaml:"fsync" default:"batch" enum:"off|batch|periodic" doc:"Sinks that append: batch waits for the disk before each commit of the position. periodic does so too, but commits at most once per fsync_interval_ms. off doesn't wait, so a crash of the machine may lose records. Parts always wait for the disk."`
	FsyncInterval  time.Duration     `yaml:"fsync_interval_ms" default:"1000" min:"1ms" doc:"The shortest time between commits with fsync: periodic."`
	Delete         bool              `yaml:"delete" doc:"Sources: delete each file once all of its records are durable, unless it has grown since. Never use a file name twice. Complete each file before its name matches the path, for example by moving it into place."`
	Permissions    string            `yaml:"permissions" default:"0600" doc:"Sinks: the permissions of new files, in octal and in quotes, such as \"0640\" for a group that reads them. Those who can read the files can also enter new directories. The umask has no effect."`
	CSV            CSVConfig         `yaml:"csv" doc:"How to read and write csv."`
	IgnoreFolders  bool              `yaml:"ignore_folders" doc:"Sources of parquet and avro: don't add a field for a folder such as day=2026-12-25/. By default, records get it as text if their file lacks it."`
	format.SchemaConfig

	hasFormat bool
	parts.FolderConfig
}

var (
	_ route.BlankLineReporter = (*Config)(nil)
	_ route.CSVReporter       = (*Config)(nil)
	_ route.KeyNoter          = (*Config)(nil)
	_ route.LoopDetector      = (*Config)(nil)
	_ route.NotationReporter  = (*Config)(nil)
	_ route.RawReporter       = (*Config)(nil)
)

// CSVConfig says how to read and write csv.
type CSVConfig = format.CSVConfig

// IsRaw tells the decoder that payloads are written without escapes.
func (c *Config) IsRaw() bool { return c.Format == format.Raw }

// IsCSV tells transform that the order of fields matters.
func (c *Config) IsCSV() bool { return c.Format == format.CSV }

// NotationKeys returns the keys of an input that have an effect only on outputs with typed columns.
func (c *Config) NotationKeys() []string { return c.CSV.NotationKeys() }

// HasBlankLines reports whether a source treats blank lines as records.
func (c *Config) HasBlankLines() bool {
	name := c.contentFormat().Name()
	return name == format.Raw || name == format.Auto
}

func (c *Config) contentFormat() format.Config {
	return format.Config{Format: c.Format, Encoding: c.Encoding, Delimiter: c.Delimiter, CSV: &c.CSV, Compression: c.Compression, Schema: &c.SchemaConfig}
}

// startsAtEnd reports whether the first run skips the existing records. A pipe has none.
func (c *Config) startsAtEnd() bool {
	return (c.Mode == "subscribe" || c.Mode == "group_subscribe" && c.ReadFromTail) && !isPipe(c.Path)
}

// Remarks warns about keys without an effect, and about CSV files that are not read or
// written as CSV. An explicit format other than the default shows that this is intended.
func (c *Config) Remarks(side route.Side) []string {
	if remarks := c.Encryption.Remarks(); remarks != nil {
		return remarks
	}

	if c.Delete && side == route.Output {
		return []string{"delete has no effect on an output"}
	}

	if c.isTyped() && c.Compression != "" && side == route.Input {
		return []string{"compression has no effect on an input with format: " + c.Format + ", whose files name their own"}
	}

	if c.ReadFromTail && c.Mode == "consume" {
		return []string{"read_from_tail has no effect with mode: consume (use mode: subscribe)"}
	}

	ext := codec.ContentExtension(c.Encryption.TrimExtension(c.Path))
	if side == route.Output && c.IsCSV() && c.CSV.Separator == "," && ext == ".tsv" {
		return []string{c.Path + " gets commas, not tabs (set csv.separator: tab)"}
	}

	if c.contentFormat().Name() != format.Normal || ext != ".csv" && ext != ".tsv" {
		return nil
	}

	if side == route.Output {
		return []string{c.Path + " gets JSON envelopes, not CSV (set format: csv)"}
	}

	return []string{c.Path + " is read line by line, not as CSV (set format: csv, or raw for plain lines)"}
}

// Validate reports wrong values and applies Idempotency. The decoder has checked keys and types.
func (c *Config) Validate(side route.Side) []error {
	if (c.Idempotency || len(c.Folders) > 0) && c.NameBy == "auto" {
		c.NameBy = "source_position"
	}

	c.implyFormat()
	errs := c.validateTyped(side)
	bad := func(key, format string, args ...any) {
		errs = append(errs, fmt.Errorf(key+": "+format, args...))
	}

	if c.Path == "" {
		bad("path", "is required")
	} else if err := c.checkExtension(c.Path); err != nil {
		bad("path", "%w", err)
	}

	errs = append(errs, c.contentFormat().Validate(side)...)
	errs = append(errs, c.Encryption.Validate()...)
	errs = append(errs, c.checkFolders(side)...)
	if side == route.Output && c.contentFormat().Name() == format.CSV && c.CSV.Header && c.NameBy != "source_position" {
		for i, name := range c.CSV.Columns {
			if slices.Contains(c.CSV.Columns[:i], name) {
				// A later run could not continue a file with such a header.
				bad("csv.columns", "%q occurs twice", name)
			}
		}
	}

	if _, err := parsePermissions(c.Permissions); err != nil {
		bad("permissions", "%v", err)
	}

	if side == route.Output {
		switch c.NameBy {
		case "source_position":
			if strings.Contains(c.Path, partitionToken) {
				bad("path", "%s is for files that are appended to (remove it: parts have the partition in their names)", partitionToken)
			}
		case "", "auto", "write_time":
		default:
			bad("name_by", "unknown value %q (use auto or source_position)", c.NameBy)
		}

		return errs
	}

	if c.Delete && (c.Mode == "subscribe" || c.Mode == "group_subscribe") {
		bad("delete", "would take the file away from other subscribers (use mode: consume)")
	} else if c.Delete && isPipe(c.Path) {
		bad("delete", "is for files, not for a pipe")
	}

	switch c.Mode {
	case "", "consume", "subscribe", "group_subscribe":
	default:
		bad("mode", "unknown mode %q (use consume, subscribe or group_subscribe)", c.Mode)
	}

	if c.startsAtEnd() && isPattern(c.Path) {
		bad("path", "with a pattern, starting at the end would skip the records of each new file (name one file, or use mode: consume)")
	}

	return errs
}

// parsePermissions reads permissions. "" means that only the owner has access.
func parsePermissions(s string) (fs.FileMode, error) {
	if s == "" {
		return 0o600, nil
	}

	n, err := strconv.ParseUint(s, 8, 32)
	if err != nil || n > 0o666 || n&0o600 != 0o600 || n&0o111 != 0 {
		return 0, fmt.Errorf("%q must be octal and let the owner read and write, such as 0600 or 0640", s)
	}

	return fs.FileMode(n), nil
}

// fileMode returns the permissions of new files.
func (c *Config) fileMode() fs.FileMode {
	mode, _ := parsePermissions(c.Permissions) // Validate has checked it
	return mode
}

// directoryMode returns the permissions of new directories: those who can read the files can enter.
func (c *Config) directoryMode() fs.FileMode { return directoryModeOf(c.fileMode()) }

func directoryModeOf(file fs.FileMode) fs.FileMode { return file | file&0o444>>2 }

// sinkCapabilities returns what the sink guarantees with this configuration.
func (c *Config) sinkCapabilities() route.SinkCapabilities {
	switch {
	case isStream(c.Path):
		return route.SinkCapabilities{
			Locality: route.NodeLocal,
			Why:      "output to a pipe or to standard output cannot be undone or read back",
			Raise:    "a path that is a file",
		}
	case c.NameBy == "source_position":
		return parts.Capabilities(route.NodeLocal)
	case c.Fsync == "off":
		return route.SinkCapabilities{
			Repeat: route.RepeatByTruncation, Locality: route.NodeLocal,
			Why:   "with fsync: off, a crash of the machine may lose committed records",
			Raise: "fsync: batch",
		}
	}

	return route.SinkCapabilities{
		Repeat: route.RepeatByTruncation, Durable: true, Locality: route.NodeLocal,
		Why: "the file's length is committed with the position, and the next run cuts off everything after it",
	}
}

// commitEvery returns the shortest time between commits, or 0 if the route decides.
func (c *Config) commitEvery() time.Duration {
	if c.Fsync == "periodic" {
		return c.FsyncInterval
	}

	return 0
}

// sourceCapabilities says what can be read again. Other nodes can read the files too if the route
// has shared_storage. Files that are deleted at their end still have durable positions, because
// nobody needs a deleted file again.
func (c *Config) sourceCapabilities() route.SourceCapabilities {
	if isPipe(c.Path) {
		return route.SourceCapabilities{
			EndsItself: true, LagInBytes: true, Locality: route.NodeLocal,
			Why: "a pipe is read once, so records that a crash loses cannot be read again",
		}
	}

	return route.SourceCapabilities{
		StableIdentity: true, Resume: route.ResumeAtPosition, NumberedPosition: true, Previewable: true,
		StartsAtEnd: c.startsAtEnd(), EndsItself: true, LagInBytes: true, Locality: route.NodeLocal,
	}
}

// Type is the endpoint type "file".
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "file",
			NewConfig: func() any { return new(Config) },

			Inputs: []route.Example{
				{YAML: `file: {path: "/in/*.csv", format: csv}`},
				{Title: "standard input or a pipe", YAML: `file: {path: "-", format: raw}`},
			},
			Outputs: []route.Example{
				{Title: "parts", YAML: `file: {path: /out, name_by: source_position, format: raw}`},
				{Title: "one file", YAML: `file: {path: /out/all.jsonl, format: raw}`},
			},

			Source: func(config any) route.SourceCapabilities { return config.(*Config).sourceCapabilities() },
			Sink: func(config any) route.SinkCapabilities {
				capabilities := config.(*Config).sinkCapabilities()
				capabilities.OneWriter, capabilities.Transient = true, config.(*Config).Stdout()
				capabilities.Typed = config.(*Config).isTyped()
				return capabilities
			},

			CompleteURI: completeURI,
			URIs:        []route.URI{{Scheme: "file", Host: "path", Path: "path"}},
		},
		NewSource: newSource,
		NewSink:   newSink,
	}
}
