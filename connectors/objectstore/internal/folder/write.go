package folder

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/lib/durable"
)

const (
	// stagingStem begins the names of unfinished files. They are all in the base folder.
	stagingStem = parts.SpoolStem + "upload-"
	// leftoverAge is when an unfinished file counts as that of a dead process. If the process was
	// only frozen, its upload fails.
	leftoverAge = time.Hour
)

var errUnsafe = errors.New("the file system can't create a file only if it is absent")

// Put writes a hidden file, and gives it its name when it is durable.
func (s *store) Put(ctx context.Context, u blob.Upload) error {
	path, err := pathOf(u.Key)
	if err != nil {
		return err
	}

	if err := cmp.Or(mayWrite(ctx, u), s.rules.CheckFile(path)); err != nil {
		return err
	}

	if err := s.createFolder(filepath.Dir(path)); err != nil {
		return err
	}

	s.removeLeftovers()
	staged := s.stagingPath()
	defer os.Remove(staged)

	if err := cmp.Or(s.stage(staged, u), mayWrite(ctx, u)); err != nil {
		return err
	}

	if u.OnlyIfAbsent {
		err = durable.CreateAs(staged, path)
	} else {
		err = os.Rename(staged, path)
	}

	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}

	return cmp.Or(s.syncName(path), err)
}

func mayWrite(ctx context.Context, u blob.Upload) error {
	if ctx.Err() != nil || u.Gate == nil {
		return ctx.Err()
	}

	return u.Gate()
}

func (s *store) stagingPath() string { return filepath.Join(s.base, stagingStem+rand.Text()) }

func (s *store) stage(path string, u blob.Upload) error {
	file, err := s.rules.CreateFile(path, os.O_WRONLY|os.O_EXCL, s.mode)
	if err != nil {
		return err
	}

	if len(u.Metadata) > 0 {
		text, _ := json.Marshal(u.Metadata) // it has only texts
		_ = unix.Lsetxattr(path, metadataAttribute, text, 0)
	}

	_, err = io.Copy(file, io.NewSectionReader(u.Content, 0, u.Content.Size()))
	_ = os.Chtimes(path, time.Time{}, time.Now()) // the kernel's own times are too coarse to tell versions apart
	return cmp.Or(err, file.Sync(), file.Close())
}

// createFolder lets those who can read the files enter new folders.
func (s *store) createFolder(path string) error {
	_, missing := os.Stat(s.base)
	err := s.rules.CreateDirectory(path, s.mode|s.mode&0o444>>2)
	if errors.Is(err, fs.ErrExist) { // callers would think that the object exists
		return &fs.PathError{Op: "mkdir", Path: path, Err: unix.ENOTDIR}
	}

	for dir := s.base; missing != nil && err == nil && dir != "/"; dir = filepath.Dir(dir) {
		_ = durable.SyncDir(filepath.Dir(dir)) // the older ones may be unreadable or read-only
	}

	return err
}

// syncName makes the name of a file durable, with those of its folders.
func (s *store) syncName(path string) error {
	for len(path) > len(s.base) {
		path = filepath.Dir(path)
		if err := durable.SyncDir(path); err != nil {
			return err
		}
	}

	return nil
}

// removeLeftovers removes the unfinished files of dead processes, once in a while.
func (s *store) removeLeftovers() {
	last := s.sweptAt.Load()
	if time.Since(time.Unix(last, 0)) < leftoverAge || !s.sweptAt.CompareAndSwap(last, time.Now().Unix()) {
		return
	}

	_ = s.eachEntry(s.base, func(entry fs.DirEntry) {
		if !strings.HasPrefix(entry.Name(), stagingStem) {
			return
		}

		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) > leftoverAge {
			_ = os.Remove(filepath.Join(s.base, entry.Name()))
		}
	})
}

func (s *store) Delete(_ context.Context, key string) error {
	path, err := pathOf(key)
	if err = cmp.Or(err, s.rules.CheckFile(path)); err != nil {
		return err
	}

	return os.Remove(path)
}

// Probe finds file systems that have neither hard links nor an exclusive rename, such as mounted buckets.
func (s *store) Probe(ctx context.Context) error {
	u := blob.Upload{Key: s.stagingPath()[1:], Content: blob.Bytes(nil), Metadata: map[string]string{"probe": "1"}, OnlyIfAbsent: true}
	defer blob.RemoveProbes(ctx, s, u.Key)

	err := s.Put(ctx, u)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return fmt.Errorf("%w: %w", errUnsafe, err)
	}

	if err != nil {
		return err
	}

	if err := s.Put(ctx, u); !errors.Is(err, fs.ErrExist) {
		return cmp.Or(err, errUnsafe)
	}

	found, err := s.Stat(ctx, u.Key)
	if err == nil && len(found.Metadata) == 0 {
		return fmt.Errorf("%w: name_by: auto needs a file system with extended attributes, but source_position doesn't", blob.ErrNoMetadata)
	}

	return err
}
