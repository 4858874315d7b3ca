package filesink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file/internal/partdir"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/route"
)

// sink writes parts into one directory, or appends to one file.
type sink struct {
	cfg   *fileconfig.Config
	spec  *route.Spec
	dir   string // of the parts
	codec compress.Codec
	keys  *crypt.Keys // nil without encryption

	site    connectors.Site
	content format.Config

	mu     sync.Mutex
	shared *sharedStream // of the writers to a pipe

	hasPiped atomic.Bool // a pipe has got its Parquet or Avro file

	replacement *Replacement // if the path is its hidden file
}

func New(config any, site connectors.Site) (connectors.Sink, error) {
	cfg := config.(*fileconfig.Config)
	c, err := cfg.CompressionOf(cfg.Path)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("file sink: compression: %w", err), "")
	}

	keys, err := cfg.Encryption.Keys()
	if err != nil {
		return nil, fmt.Errorf("file sink: %w", err)
	}

	return &sink{cfg: cfg, spec: site.Spec, dir: filepath.Clean(cfg.Path), codec: c, keys: keys, site: site, content: cfg.ContentFormat().ForOutput(site)}, nil
}

// Prepare implements connectors.Sink. There is nothing to connect to, and only a claim allows
// changes to the directory.
func (s *sink) Prepare(context.Context, connectors.Partition) (connectors.Prepared, error) {
	return connectors.OpenFunc(s.openWriter), nil
}

// Check implements connectors.Sink. It checks that the file, if it exists, and its directory are
// writable. If the directory doesn't exist, it checks the one in which it would be created.
func (s *sink) Check(context.Context) error {
	if s.cfg.NameBy == "source_position" {
		return checkDirectory(s.dir, notDirectoryError)
	}

	if disk.IsStream(s.cfg.Path) {
		return nil
	}

	if !strings.Contains(s.cfg.Path, fileconfig.PartitionToken) {
		switch st, err := os.Stat(s.cfg.Path); {
		case err == nil && st.IsDir():
			return isDirectoryError(s.cfg.Path)
		case err == nil:
			if err := unix.Access(s.cfg.Path, unix.W_OK|unix.R_OK); err != nil {
				return disk.ClassifyError(fmt.Errorf("file sink: %s: %w", s.cfg.Path, err))
			}
		}
	}

	return checkDirectory(filepath.Dir(s.dir), func(path string) error {
		return connectors.Permanent(fmt.Errorf("file sink: %s is a file, but %s needs a directory there", path, s.cfg.Path), "")
	})
}

func checkDirectory(dir string, notOne func(string) error) error {
	for ; ; dir = filepath.Dir(dir) {
		st, err := os.Stat(dir)
		if errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
			continue
		}

		if err != nil {
			return disk.ClassifyError(fmt.Errorf("file sink: %w", err))
		}

		if !st.IsDir() {
			return notOne(dir)
		}

		if err := unix.Access(dir, unix.W_OK|unix.X_OK); err != nil {
			return disk.ClassifyError(fmt.Errorf("file sink: directory %s: %w", dir, err))
		}

		return nil
	}
}

func (s *sink) Close() error { return nil }

func notDirectoryError(path string) error {
	return connectors.Permanent(fmt.Errorf("file sink: %s is a file", path), "name a directory; to write one file, remove the slash at the end of DST, or name_by: source_position in a route")
}

func isDirectoryError(path string) error {
	return connectors.Permanent(fmt.Errorf("file sink: %s is a directory", path), "name a file, or set name_by: source_position to write parts into the directory")
}

// openWriter returns the writer that the path, the claim and name_by ask for.
func (s *sink) openWriter(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	if s.replacement != nil {
		s.replacement.opened.Store(s)
	}

	spec := cmp.Or(claim.Spec, s.spec)
	switch {
	case s.cfg.IsTyped() && (s.cfg.NameBy != "source_position" || disk.IsStream(s.cfg.Path)):
		return s.openTyped(ctx, claim, spec)
	case disk.IsStream(s.cfg.Path):
		return s.openStream(ctx, claim, spec)
	case claim.Leg == connectors.LegDeadLetters:
		return s.openDeadLetters(claim, spec)
	case s.cfg.NameBy == "source_position":
		return s.openParts(ctx, claim, spec)
	}

	return s.openAppend(ctx, claim, spec)
}

// openParts creates the directory, and returns a writer of parts in it.
func (s *sink) openParts(ctx context.Context, claim connectors.Claim, spec *route.Spec) (connectors.Writer, error) {
	if err := s.spec.Access.CreateDirectory(s.dir, s.cfg.DirectoryMode()); err != nil {
		if st, serr := os.Stat(s.dir); errors.Is(err, unix.ENOTDIR) || serr == nil && !st.IsDir() {
			return nil, notDirectoryError(s.dir)
		}

		return nil, disk.ClassifyError(fmt.Errorf("file sink: route %s: create directory %s: %w", claim.Route, s.dir, err))
	}

	claim.Spec = spec
	place := partdir.New(s.dir, s.spec.Access, s.cfg.FileMode())
	return parts.Open(ctx, claim, place, parts.Options{
		Sink: "file sink", Format: s.content, Codec: s.codec, Keys: s.keys, Folders: &s.cfg.FolderConfig, Scope: s.site.Env.Scope,
	})
}
