// Package file stores checkpoint records in a directory. Each record has a
// subdirectory, and each version is an immutable file in it.
//
// The store uses no locks, since a frozen process would hold one until it dies.
// Instead, link(2) gives the name of a version to one writer only. This also works if
// several machines mount the directory.
package file

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

// keptVersions is how many versions of a record are kept for people to look at. Only
// the newest one is read.
const keptVersions = 3

// Store implements checkpoint.Store.
//
// To write version n, it flushes a temporary file, links it to the name n, which fails
// if the name exists, and flushes the directory. Then it lists the directory, because
// old versions are removed: a writer that froze for long could link an old name again.
// If there is a newer version, the writer is fenced (invariant 1). Its file is older
// than the newest version, so nobody reads it, even if the writer dies before it lists
// the directory.
type Store struct {
	root string
}

var _ checkpoint.Store = (*Store)(nil)

// Type is the type of these stores.
func Type() checkpoint.Type {
	return checkpoint.NewType(route.StoreType{Schemes: []string{"file"}, Example: "file:///directory", Local: true}, Open)
}

// Open creates the directory that a file:// URL names, if it is missing. It checks that
// the file system supports links and flushes.
func Open(ctx context.Context, rawURL string) (*Store, error) {
	root, err := directoryOfURL(rawURL)
	if err != nil {
		return nil, err
	}

	if err := access.FromContext(ctx).CheckFile(root); err != nil {
		return nil, fmt.Errorf("checkpoint store: %w", err)
	}

	if err := durable.MkdirAll(root); err != nil {
		return nil, fmt.Errorf("checkpoint store file://%s: %w", root, err)
	}

	if err := probeFileSystem(root); err != nil {
		return nil, fmt.Errorf("checkpoint store file://%s: the file system is not suitable: %w", root, err)
	}

	return &Store{root: root}, nil
}

// probeFileSystem returns an error if the file system lacks exclusive hard links or
// cannot flush directories.
func probeFileSystem(root string) (err error) {
	file, err := os.CreateTemp(root, ".probe-")
	if err != nil {
		return err
	}

	defer func() { err = errors.Join(err, os.Remove(file.Name())) }()
	if err := file.Close(); err != nil {
		return err
	}

	other := file.Name() + "-link"
	if err := os.Link(file.Name(), other); err != nil {
		return err
	}

	defer func() { err = errors.Join(err, os.Remove(other)) }()
	if err := os.Link(file.Name(), other); !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("second link to the same name: %v, want %w", err, fs.ErrExist)
	}

	return durable.SyncDir(root)
}

// loadTries bounds how often a read starts again because writers removed the version
// that it was about to open. Each retry means that three newer versions were written.
const loadTries = 64

// Load implements checkpoint.Store.
func (s *Store) Load(ctx context.Context, key string) (checkpoint.Record, error) {
	if err := ctx.Err(); err != nil {
		return checkpoint.Record{}, err
	}

	dir := s.recordDir(key)
	// The newest name may not be on disk yet: its writer may have died between link and
	// flush. So flush the directory before anything depends on this version.
	if err := durable.SyncDir(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return checkpoint.Record{}, fmt.Errorf("load %s: %w", key, err)
	}

	rec, err := readNewest(dir)
	if err != nil && !errors.Is(err, checkpoint.ErrNotFound) {
		err = fmt.Errorf("load the directory %s: %w", dir, err)
	}

	return rec, err
}

// readNewest reads the newest version. If it is torn, it returns ErrRegressed and does
// not fall back to an older one.
func readNewest(dir string) (checkpoint.Record, error) {
	for range loadTries {
		listing, err := listDir(dir)
		if err != nil {
			return checkpoint.Record{}, err
		}

		if listing.newestVersion() == 0 {
			return checkpoint.Record{}, checkpoint.ErrNotFound
		}

		body, err := limit.ReadFile(filepath.Join(dir, versionName(listing.newestVersion())), checkpoint.MaxRecordBytes)
		if errors.Is(err, fs.ErrNotExist) {
			continue // removed, since there are newer versions
		}

		if err != nil {
			return checkpoint.Record{}, err
		}

		rec, err := checkpoint.Decode(body)
		if err == nil && checkpoint.FenceEnabled && rec.Version != listing.newestVersion() {
			err = fmt.Errorf("%w: file %s holds version %d", checkpoint.ErrRegressed, versionName(listing.newestVersion()), rec.Version)
		}

		return rec, err
	}

	return checkpoint.Record{}, fmt.Errorf("other processes keep writing: gave up after %d attempts", loadTries)
}

// Swap implements checkpoint.Store.
func (s *Store) Swap(ctx context.Context, key string, expected uint64, rec checkpoint.Record) error {
	body, err := checkpoint.EncodeSwap(key, expected, rec)
	if err != nil {
		return err
	}

	if err = ctx.Err(); err == nil {
		err = s.swapVersion(s.recordDir(key), expected, body)
	}

	if err != nil && !errors.Is(err, checkpoint.ErrConflict) {
		err = fmt.Errorf("swap %s: %w", key, err)
	}

	return err
}

func (s *Store) swapVersion(dir string, expected uint64, body []byte) error {
	if expected == 0 {
		if err := s.makeRecordDir(dir); err != nil {
			return err
		}
	}

	listing, err := listDir(dir)
	if err != nil {
		return err
	}

	// This check only fails early. The link and the second listing decide.
	if err := listing.compareVersion(expected); err != nil {
		return err
	}

	hook.At("checkpoint.file.compared")
	next := expected + 1
	if !checkpoint.FenceEnabled {
		next = listing.newestVersion() + 1
	}

	// With the mode of CreateTemp, mqbctl could not read the file as another user.
	temp, err := durable.WriteTemp(dir, tempPattern(next), body, 0o644)
	if err != nil {
		return err
	}
	defer os.Remove(temp) // if this fails, a later writer removes the file
	hook.At("checkpoint.file.written")
	if err := linkExclusive(temp, filepath.Join(dir, versionName(next))); err != nil {
		// A writer of this version or a later one removes our temporary file. That is a
		// conflict, not a failure.
		if listing, scanErr := listDir(dir); errors.Is(err, fs.ErrNotExist) && scanErr == nil {
			return cmp.Or(listing.compareVersion(expected), err)
		}

		return err
	}

	hook.At("checkpoint.file.linked")
	if err := durable.SyncDir(dir); err != nil {
		return err
	}

	hook.At("checkpoint.file.synced")
	listing, err = listDir(dir)
	if err != nil {
		return err
	}
	defer listing.removeOld(dir)
	switch {
	case !checkpoint.FenceEnabled:
	case listing.newestVersion() > next:
		return checkpoint.ErrConflict
	case expected > 0 && !slices.Contains(listing.versions, expected):
		// No writer removes the second newest version.
		return fmt.Errorf("%w: version %d is missing", checkpoint.ErrRegressed, expected)
	}

	return nil
}

// linkExclusive links temp to the name target. It returns ErrConflict if the name
// belongs to another file.
func linkExclusive(temp, target string) error {
	err := os.Link(temp, target)
	if !errors.Is(err, fs.ErrExist) {
		return err
	}

	// An NFS client repeats a call after a lost reply, and may find its own link.
	mine, errMine := os.Stat(temp)
	theirs, errTheirs := os.Stat(target)
	if errMine == nil && errTheirs == nil && os.SameFile(mine, theirs) {
		return nil
	}

	return checkpoint.ErrConflict
}

// List implements checkpoint.Store.
func (s *Store) List(ctx context.Context, prefix string) ([]checkpoint.Entry, error) {
	var out []checkpoint.Entry
	err := walkKeys(s.root, func(key, dir string) error {
		if err := ctx.Err(); err != nil || !strings.HasPrefix(key, prefix) {
			return err
		}

		rec, err := readNewest(dir)
		switch {
		case errors.Is(err, checkpoint.ErrNotFound):
			return nil
		case err != nil && !errors.Is(err, checkpoint.ErrRegressed) && !errors.Is(err, checkpoint.ErrForeign):
			return err
		}

		out = append(out, checkpoint.Entry{Key: key, Record: rec, Err: err})
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", prefix, err)
	}

	slices.SortFunc(out, func(a, b checkpoint.Entry) int { return strings.Compare(a.Key, b.Key) })
	return out, nil
}

// Identity implements checkpoint.Store.
func (s *Store) Identity() string { return "file://" + s.root }

// Close does nothing: no file stays open between calls.
func (s *Store) Close() error { return nil }
