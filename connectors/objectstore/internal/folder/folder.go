// Package folder is the blob.Store of a local directory. A key is an absolute path without its first slash.
package folder

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/security/access"
)

// metadataAttribute is the extended attribute with the metadata of a file. A file system may have none.
const metadataAttribute = "user.mqb.metadata"

var errBadName = errors.New("the name is not a plain path in UTF-8")

type store struct {
	base    string // the path of the URL
	mode    fs.FileMode
	rules   *access.Rules
	walks   *lru.Cache[string, *walk] // unfinished listings, by their tokens
	sweptAt atomic.Int64              // in seconds
}

// Parse reads a file:// URL.
func Parse(raw string) (at blob.Location, err error) {
	u, parameters, err := blob.ParseURL(raw)
	if err != nil {
		return at, err
	}

	base := filepath.Clean(u.Path)
	if !strings.HasPrefix(raw, "file:///") || base == "/" {
		return at, errors.New("the URL needs the absolute path of a directory after three slashes")
	}

	mode, err := strconv.ParseUint(cmp.Or(parameters["permissions"], "0600"), 8, 9)
	if err != nil || mode&0o711 != 0o600 {
		return at, errors.New("permissions must be between 0600 and 0666, without the right to execute")
	}

	at = blob.Location{Root: "file:///", Prefix: base[1:], IsFolder: strings.HasSuffix(u.Path, "/"), IsLocal: true}
	at.Open = func(_ context.Context, options blob.Options) (blob.Store, error) {
		walks, err := lru.New[string, *walk](maxWalks)
		return &store{base: base, mode: fs.FileMode(mode), rules: options.Rules, walks: walks}, err
	}

	return at, parameters.Allow("permissions")
}

func (s *store) String() string { return "file://" + s.base }

func (*store) Close() error { return nil }

// pathOf refuses a key with dots that could lead out of the folder, and one that a position can't hold.
func pathOf(key string) (string, error) {
	if !fs.ValidPath(key) {
		return "", fmt.Errorf("%q: %w", key, errBadName)
	}

	return "/" + key, nil
}

// toObject leaves the inode out of the version, so that a folder can be restored or mounted elsewhere.
func toObject(key string, info fs.FileInfo) blob.Object {
	return blob.Object{Key: key, ETag: fmt.Sprintf("%x-%x", info.ModTime().UnixNano(), info.Size()), Size: info.Size(), Modified: max(info.ModTime().Unix(), 1)}
}

func isMissing(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) }

// openFile returns fs.ErrNotExist for anything but a regular file.
func (s *store) openFile(key string) (*openedFile, error) {
	path, err := pathOf(key)
	if err != nil {
		return nil, err
	}

	file, err := s.rules.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0) // a pipe would block
	if err != nil {
		return nil, err
	}

	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() {
		_ = file.Close()
		return nil, cmp.Or(err, fs.ErrNotExist)
	}

	return &openedFile{file: file, version: toObject(key, info)}, nil
}

// Stat also makes the name durable, since the owner that created it may have died before that.
func (s *store) Stat(_ context.Context, key string) (blob.Attributes, error) {
	opened, err := s.openFile(key)
	if err != nil {
		return blob.Attributes{}, err
	}
	defer opened.Close()

	found := blob.Attributes{Size: opened.version.Size, ETag: opened.version.ETag}
	var text [4096]byte
	if n, err := unix.Getxattr(opened.file.Name(), metadataAttribute, text[:]); err == nil {
		_ = json.Unmarshal(text[:n], &found.Metadata)
	}

	return found, s.syncName(opened.file.Name())
}

func (s *store) Get(_ context.Context, o blob.Object, span blob.Range) (io.ReadCloser, error) {
	opened, err := s.openFile(o.Key)
	if isMissing(err) {
		return nil, blob.ErrChanged
	}

	if err != nil {
		return nil, err
	}

	if o.IsListed() && opened.version != o {
		_ = opened.Close()
		return nil, blob.ErrChanged
	}

	opened.content = io.NewSectionReader(opened.file, span.Offset, cmp.Or(span.Length, opened.version.Size-span.Offset))
	return opened, nil
}

// openedFile reads one version of a file. Unlike an object, a file can change while it is open.
type openedFile struct {
	file    *os.File
	version blob.Object
	content io.Reader
}

func (f *openedFile) Read(p []byte) (int, error) {
	n, readErr := f.content.Read(p)
	info, err := f.file.Stat()
	if err != nil || toObject(f.version.Key, info) != f.version {
		return 0, cmp.Or(err, blob.ErrChanged)
	}

	return n, readErr
}

func (f *openedFile) Close() error { return f.file.Close() }

func (*store) Explain(err error) blob.Failure {
	switch {
	case errors.Is(err, errUnsafe):
		return blob.Failure{Kind: blob.Unsafe, Remedy: "use a file system with hard links, or name_by: write_time"}
	case errors.Is(err, blob.ErrNoMetadata):
		return blob.Failure{Kind: blob.Unsafe, Remedy: "set name_by: source_position"}
	case errors.Is(err, fs.ErrPermission):
		return blob.Failure{Kind: blob.Unusable, Remedy: "give the user that mqb runs as access to it"}
	case errors.Is(err, errBadName):
		return blob.Failure{Kind: blob.Unusable, Remedy: "rename the file"}
	case errors.Is(err, unix.ENAMETOOLONG):
		return blob.Failure{Kind: blob.Unusable, Remedy: "use a shorter name: that of a file or folder may have 255 bytes"}
	case errors.Is(err, unix.ENOTDIR):
		return blob.Failure{Kind: blob.Unusable, Remedy: "move the file that has the name of the folder"}
	case errors.Is(err, unix.EROFS):
		return blob.Failure{Remedy: "mount the file system for writing"}
	case durable.IsDiskFull(err):
		return blob.Failure{Remedy: "free space on the disk of the folder, or in TMPDIR"}
	}

	return blob.Failure{}
}
