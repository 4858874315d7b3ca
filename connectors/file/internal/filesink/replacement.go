package filesink

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/message"
)

// Replacement builds a file in a hidden directory beside it, and renames it when it is complete. The hidden names
// depend only on the file, so the next replacement removes what a killed one has left.
type Replacement struct {
	// KeepsMode gives the new file the permissions of the old one, instead of those of the configuration.
	KeepsMode bool

	path, dir string
	lock      *os.File             // excludes other replacements
	old       *os.File             // its lock excludes routes that append; nil if there is no file
	opened    atomic.Pointer[sink] // nil until a run has begun to write
}

var errBusy = errors.New("another copy or route is writing it (wait until that one ends)")

// Replace begins to replace the file of an output. The caller must close the result.
func Replace(cfg *fileconfig.Config) (*Replacement, error) {
	r := &Replacement{path: cfg.Path, dir: hiddenPath(cfg.Path, "new")}
	if err := r.begin(cfg.DirectoryMode()); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot replace %s: %w", cfg.Path, err), r.Close())
	}

	return r, nil
}

func (r *Replacement) begin(directoryMode fs.FileMode) (err error) {
	if err := r.lockOld(); err != nil {
		return err
	}

	var unlimited *access.Rules
	if err := unlimited.CreateDirectory(filepath.Dir(r.path), directoryMode); err != nil {
		return err
	}

	if r.lock, err = lockAtOnce(hiddenPath(r.path, "lock"), os.O_CREATE); err != nil {
		return err
	}

	if err := os.RemoveAll(r.dir); err != nil {
		return err
	}

	return os.Mkdir(r.dir, 0o700)
}

func (r *Replacement) lockOld() error {
	info, err := os.Lstat(r.path)
	switch {
	case r.old != nil, errors.Is(err, fs.ErrNotExist):
		return nil
	case err == nil && !info.Mode().IsRegular():
		return errors.New("it is a link or a special file (name a regular file)")
	}

	r.old, err = lockAtOnce(r.path, 0)
	return err
}

// lockAtOnce opens a file and takes its lock without waiting.
func lockAtOnce(path string, flags int) (*os.File, error) {
	file, err := os.OpenFile(path, flags|os.O_RDWR|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, err
	}

	isLocked, err := tryLock(file)

	// The previous holder may have removed the file after it was opened here.
	ours, _ := file.Stat()
	there, _ := os.Stat(path)
	if isLocked && os.SameFile(ours, there) {
		return file, nil
	}

	_ = file.Close()
	return nil, cmp.Or(err, errBusy)
}

// WrapSink makes the output write the hidden file. It is for connectors.Registry.WithSinks.
func (r *Replacement) WrapSink(build connectors.NewSink) connectors.NewSink {
	return func(config any, site connectors.Site) (connectors.Sink, error) {
		cfg, isFile := config.(*fileconfig.Config)
		if !isFile || cfg.Path != r.path {
			return build(config, site)
		}

		hidden := *cfg
		hidden.Path = filepath.Join(r.dir, filepath.Base(r.path))
		built, err := New(&hidden, site)
		if err == nil {
			built.(*sink).replacement = r
		}

		return built, err
	}
}

// Commit replaces the file, after the route has ended without an error. columns is for a file without records,
// and may be nil.
func (r *Replacement) Commit(columns *message.Table) error {
	written := r.opened.Load()
	if written == nil {
		return errors.New("the input has no files or partitions")
	}

	if err := r.lockOld(); err != nil { // it may exist by now
		return err
	}

	if err := r.finishNew(written, columns); err != nil {
		return err
	}

	if err := os.Rename(written.cfg.Path, r.path); err != nil {
		return err
	}

	// The manifest keeps a later copy from appending by mistake. An unfinished earlier one may have left the others.
	_ = os.Rename(ManifestPath(written.cfg.Path), ManifestPath(r.path))
	_, _ = os.Remove(hiddenPath(r.path, "rows")), os.Remove(hiddenPath(r.path, "next"))

	return nil
}

// finishNew makes the new file valid and durable, with the owner of the old one.
func (r *Replacement) finishNew(written *sink, columns *message.Table) error {
	file, err := os.OpenFile(written.cfg.Path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()

	info, err := file.Stat()
	if err == nil && info.Size() == 0 {
		err = written.writeEmpty(file, columns)
	}

	mode := written.cfg.FileMode()
	if old := new(unix.Stat_t); unix.Stat(r.path, old) == nil {
		// Only root may give a file away, but a member may keep its group.
		_, _ = file.Chown(-1, int(old.Gid)), file.Chown(int(old.Uid), -1)
		if r.KeepsMode {
			mode = fs.FileMode(old.Mode).Perm()
		}
	}

	return errors.Join(err, file.Chmod(mode), file.Sync())
}

// Close removes the hidden files, makes a Commit durable, and releases the locks.
func (r *Replacement) Close() error {
	if r.old != nil {
		defer r.old.Close()
	}

	if r.lock == nil {
		return nil
	}

	return errors.Join(os.RemoveAll(r.dir), os.Remove(r.lock.Name()), durable.SyncDir(filepath.Dir(r.path)), r.lock.Close())
}
