package fileconfig

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/folders"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/route"
)

// PartitionToken is the placeholder for the partition in the path of a sink that appends.
const PartitionToken = "${partition}"

// OnePartition reports whether the output is a single file, to which only one partition can append.
func (c *Config) OnePartition() bool {
	return c.NameBy != "source_position" && (!disk.IsStream(c.Path) || c.IsTyped()) && !strings.Contains(c.Path, PartitionToken)
}

// TakesLetters says why this file cannot hold the dead letters of a route with the given output. It
// returns nil if it can. The decoder calls it, and openDeadLetters calls it again.
func (c *Config) TakesLetters(output any) *route.ConfigError {
	refuse := func(field, what, hint string) *route.ConfigError {
		return &route.ConfigError{Field: "file." + field, Msg: "cannot hold dead letters: " + what, Hint: hint}
	}
	compression, _ := compress.Of(c.Compression, c.Path) // Validate refuses an unknown one
	switch out, ok := output.(*Config); {
	case c.NameBy == "source_position":
		return refuse("name_by", "parts are named after all records of a range", "leave name_by out")
	case c.IsTyped():
		return refuse("format", "a letter keeps a payload that fits no schema", "use format: json, and a name such as rejected.jsonl")
	case c.Encryption != nil:
		return refuse("encryption", "several writers cannot share an encrypted file", "use object_store with encryption, or the step encryption on the dlq")
	case compression != compress.None:
		return refuse("compression", "several writers cannot share a compressed file", "leave compression out, and .gz, .zst and .lz4")
	case c.IsCSV() && !c.CSV.Header && len(c.CSV.Columns) == 0:
		return refuse("csv.header", "several writers cannot agree on the columns without a header", "set csv.columns")
	case ok && out.NameBy != "source_position" && !disk.IsStdout(c.Path) && absolutePath(c.Path) == absolutePath(out.Path):
		return refuse("path", "the route appends its records to it", "give the dlq its own file")
	}

	return nil
}

func (c *Config) checkFolders(side route.Side) []error {
	errs := folders.Check(c.FolderConfig, side)
	if side == route.Output && len(c.Folders) > 0 && (c.NameBy != "source_position" || disk.IsStream(c.Path)) {
		errs = append(errs, errors.New("folders: needs parts (name a directory as the path, and leave out name_by)"))
	}

	if err := folders.CheckReceipts(c.FolderConfig, c.NameBy == "source_position" && !disk.IsStream(c.Path), c.IsTyped()); err != nil && side == route.Output {
		errs = append(errs, err)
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

// FileMode returns the permissions of new files.
func (c *Config) FileMode() fs.FileMode {
	mode, _ := parsePermissions(c.Permissions) // Validate has checked it
	return mode
}

// DirectoryMode returns the permissions of new directories: those who can read the files can enter.
func (c *Config) DirectoryMode() fs.FileMode { return disk.DirectoryModeOf(c.FileMode()) }

// CommitEvery returns the shortest time between commits, or 0 if the route decides.
func (c *Config) CommitEvery() time.Duration {
	if c.Fsync == "periodic" {
		return c.FsyncInterval
	}

	return 0
}

// Stdout reports whether this output is the standard output of the process.
func (c *Config) Stdout() bool { return disk.IsStdout(c.Path) }
