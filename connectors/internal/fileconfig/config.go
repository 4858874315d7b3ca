// Package fileconfig has the keys of the endpoint "file", and checks them. Config is public as file.Config, with all its methods.
package fileconfig

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint's configuration, as source or as sink.
type Config struct {
	Path           string            `yaml:"path" names:"file" doc:"Source: a file, or a pattern such as logs/*.csv, where each file is a partition; ** matches directories, but follows no links. With exit_on_empty and an output that is one file, they are read in the order of their names, unless delete or move_to is set. A named pipe, or - for standard input, is read once. Sink: the file to append to, a pipe, or - for standard output; ${partition} becomes the name of the partition. With name_by: source_position: the directory of the parts."`
	Format         string            `yaml:"format" default:"normal" doc:"normal: JSON envelopes with id, metadata and the payload as text or base64 (also called text, envelope or envelope_text). json: envelopes with the payload as a JSON value (also envelope_json). raw: payloads only (also payload). csv: one record per row. parquet, avro: [files with a schema](../../../guides/files.md#read-parquet-and-avro), and the default for paths with these extensions. Sources read a line that is not an envelope as a payload. strict_json: like json, but a line that is not JSON is a bad record. With normal and json, they also read arrays of records, and objects that span lines. auto (sources) does that too, and reads any other text like raw."`
	Encoding       string            `yaml:"encoding" doc:"Sources: the encoding of the text, for example windows-1252, utf-16le or shift_jis. A byte order mark overrides it. The default is UTF-8, but raw lines may hold any bytes. A record that is not valid in its encoding is a bad record (on_error)."`
	Delimiter      string            `yaml:"delimiter" doc:"What ends a record: one or more characters, or one byte in hex (0x1e). The default is a newline. Sinks with normal and json need a control character in it, because others may occur in an envelope. Sources read csv with LF, CRLF or CR."`
	Multiline      *MultilineConfig  `yaml:"multiline" doc:"Sources with format: raw. Joins the lines of a record, such as a stack trace. See [logs](../../../guides/logs.md#join-the-lines-of-a-stack-trace). Line ends inside a record stay. Positions count lines, and a record has the number of its last line, so you can change this key with --position keep."`
	Compression    string            `yaml:"compression" enum:"none|gzip|zstd|lz4|snappy" doc:"How the files are compressed. The default depends on the extension of the path (.gz, .zst, .lz4). With parquet and avro it is the codec inside the file, and snappy by default."`
	Encryption     *EncryptionConfig `yaml:"encryption" doc:"Encrypts or decrypts the files, in the format of mq-bridge. Compression comes before encryption. mqb reads mq-bridge's batches up to a sixteenth of --memory, but that limit is between 8 and 128 MiB."`
	Mode           string            `yaml:"mode" default:"consume" doc:"Sources: consume reads each file from its beginning, and resumes where it stopped. group_subscribe does the same, and adds the metadata file_offset: the byte after the record. subscribe skips the records that a single file has when the route first opens it, and later resumes where it stopped. A copy that ends, and later inputs of a sequence, skip nothing."`
	ReadFromTail   bool              `yaml:"read_from_tail" doc:"Sources with group_subscribe: begin at the end of the file, as subscribe does."`
	GroupID        string            `yaml:"group_id" doc:"Has no effect, because each route has its own position."`
	SourceMetadata bool              `yaml:"source_metadata" doc:"Sources: add the metadata mqb.src.file_path and mqb.src.file_record, which counts from 0. It counts within each file of a drop folder."`
	NameBy         string            `yaml:"name_by" default:"auto" doc:"Sinks: auto (or write_time) appends to the file at path. source_position writes immutable parts into the directory at path, and names them after their records."`
	Idempotency    bool              `yaml:"idempotency" doc:"Sinks: true turns name_by: auto into source_position."`
	Fsync          string            `yaml:"fsync" default:"batch" enum:"off|batch|periodic" doc:"Sinks that append: batch waits for the disk before each commit of the position. periodic does so too, but commits at most once per fsync_interval_ms. off doesn't wait, so a crash of the machine may lose records. Parts always wait for the disk."`
	FsyncInterval  time.Duration     `yaml:"fsync_interval_ms" default:"1000" min:"1ms" doc:"The shortest time between commits with fsync: periodic."`
	Delete         bool              `yaml:"delete" doc:"Sources: delete each file once all of its records are durable. A name that comes again is a new file. Complete each file before its name matches the path, or set unchanged_for. See [drop folders](../../../guides/drop-folder.md). A file without records is deleted only with complete_files or unchanged_for."`
	MoveTo         string            `yaml:"move_to" names:"file" doc:"Sources: like delete, but move each file into this directory. If its name is taken there, the time of its last change is added to the name. Subdirectories are kept. On another file system, a crash can leave a second copy."`
	CompleteFiles  bool              `yaml:"complete_files" doc:"Sources: files are complete when they appear, so a last row without a line end is read at once. Otherwise that row waits: for 10 s with delete or move_to, and else for its line end. With exit_on_empty, it is always read."`
	UnchangedFor   time.Duration     `yaml:"unchanged_for" doc:"Sources: read a file only after it has not changed for this long, such as 1m. Use it for uploads that write in place. A copy, a preview and a route with exit_on_empty wait too, and a restart begins the wait again."`
	OnReplace      string            `yaml:"on_replace" enum:"warn|fail" doc:"Sources: what to do if a text file that was read to its end is replaced by another one, for example by an editor. warn, the default, reads the new file from its beginning, so records may arrive again. fail reports a gap. See [when a name returns](../../../guides/logs.md#when-a-name-returns)."`
	Permissions    string            `yaml:"permissions" default:"0600" doc:"Sinks: the permissions of new files, in octal and in quotes, such as \"0640\" for a group that reads them. Those who can read the files can also enter new directories. The umask has no effect."`
	CSV            CSVConfig         `yaml:"csv" doc:"How to read and write csv."`
	IgnoreFolders  bool              `yaml:"ignore_folders" doc:"Sources: don't add a field for a folder such as day=2026-12-25/, and don't mention it."`
	FolderFields   bool              `yaml:"folder_fields" doc:"Sources: records get a text field for each folder such as day=2026-12-25/, unless they have that field. This is the default for parquet and avro."`
	format.SchemaConfig

	hasFormat  bool
	isFaithful bool // the files are a backup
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

// CellTable implements route.CellReporter.
func (c *Config) CellTable() *message.Table {
	if !c.IsCSV() {
		return nil
	}

	return c.CSV.Table()
}

// NotationKeys returns the keys of an input that have an effect only on outputs with typed columns.
func (c *Config) NotationKeys() []string { return c.CSV.NotationKeys() }

// HasBlankLines reports whether a source treats blank lines as records.
func (c *Config) HasBlankLines() bool {
	name := c.ContentFormat().Name()
	return name == format.Raw || name == format.Auto
}

func (c *Config) ContentFormat() format.Config {
	return format.Config{
		Format: c.Format, Encoding: c.Encoding, Delimiter: c.Delimiter, CSV: &c.CSV, Compression: c.Compression, Schema: &c.SchemaConfig, Faithful: c.isFaithful,
	}
}

// StartsAtEnd reports whether the first run skips the existing records. A pipe has none.
func (c *Config) StartsAtEnd() bool {
	return (c.Mode == "subscribe" || c.Mode == "group_subscribe" && c.ReadFromTail) && !disk.IsPipe(c.Path)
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

	if c.IsTyped() && c.Compression != "" && side == route.Input {
		return []string{"compression has no effect on an input with format: " + c.Format + ", whose files name their own"}
	}

	if c.ReadFromTail && c.Mode == "consume" {
		return []string{"read_from_tail has no effect with mode: consume (use mode: subscribe)"}
	}

	ext := compress.ContentExtension(c.Encryption.TrimExtension(c.Path))
	if side == route.Output && c.IsCSV() && c.CSV.Separator == "," && ext == ".tsv" {
		return []string{c.Path + " gets commas, not tabs (set csv.separator: tab)"}
	}

	if c.ContentFormat().Name() != format.Normal || ext != ".csv" && ext != ".tsv" {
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
	} else if err := c.CheckExtension(c.Path); err != nil {
		bad("path", "%w", err)
	}

	errs = append(errs, c.ContentFormat().Validate(side)...)
	errs = append(errs, c.Encryption.Validate()...)
	errs = append(errs, c.checkFolders(side)...)
	errs = append(errs, c.checkDropFolder(side)...)
	errs = append(errs, c.checkMultiline(side)...)
	if side == route.Output && c.ContentFormat().Name() == format.CSV && c.CSV.Header && c.NameBy != "source_position" {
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
			if strings.Contains(c.Path, PartitionToken) {
				bad("path", "%s is for files that are appended to (remove it: parts have the partition in their names)", PartitionToken)
			}
		case "", "auto", "write_time":
		default:
			bad("name_by", "unknown value %q (use auto or source_position)", c.NameBy)
		}

		return errs
	}

	switch c.Mode {
	case "", "consume", "subscribe", "group_subscribe":
	default:
		bad("mode", "unknown mode %q (use consume, subscribe or group_subscribe)", c.Mode)
	}

	if c.StartsAtEnd() && disk.IsPattern(c.Path) {
		bad("path", "with a pattern, starting at the end would skip the records of each new file (name one file, or use mode: consume)")
	}

	return errs
}

// EncryptionConfig holds the keys of encrypted files.
type EncryptionConfig = crypt.Config
