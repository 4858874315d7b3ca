// Package codestep has what the core needs to know about a step that runs code from its route.
//
// The code may come from a file. Whoever reads the route file reads that too, and hands its text to the
// decoder like a variable. So it reaches a node the way variables do, and a request never makes a node read a file.
package codestep

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/lib/limit"
)

// Config is the config of such a step. It has the keys below, and its short form is CodeKey. Nobody can tell what
// it does to a record, but it never moves a message to another record.
type Config interface {
	// CodeName returns the value of NameKey, or else a checksum of the code.
	CodeName() string
}

// The decoder replaces FileKey by CodeKey and NameKey. ParamsKey takes variables and secrets, which code doesn't.
const CodeKey, FileKey, NameKey, ParamsKey = "code", "file", "name", "params"

// MaxFileBytes bounds a file. Its text is stored with each version of the route.
const MaxFileBytes = 256 << 10

// filePrefix begins the names under which files are looked up. ${…} can't spell such a name.
const filePrefix = "file:"

// Read returns the text of a file that a route names. env may be nil.
func Read(env func(name string) (string, bool), path string) (string, error) {
	if env != nil {
		if text, ok := env(filePrefix + path); ok {
			return text, nil
		} else if text != "" {
			return "", errors.New(text)
		}
	}

	return "", errors.New("only mqbctl and mqbd --routes read the files beside a route file (put the text into the key code)")
}

// Folder has the files that a route file names. It reads each one once, so that all who decode the route
// file get the same routes. It is not safe for concurrent use.
type Folder struct {
	path  string
	files map[string]file
}

// file has the text, or why it could not be read.
type file struct {
	text   string
	isRead bool
}

// Beside returns the folder of a route file. For "-", that is the working directory.
func Beside(routeFile string) *Folder {
	return &Folder{path: filepath.Dir(routeFile), files: map[string]file{}}
}

// LookupEnv is os.LookupEnv that also serves Read. Without a Folder, it serves no files.
func (f *Folder) LookupEnv(name string) (string, bool) {
	path, isFile := strings.CutPrefix(name, filePrefix)
	if !isFile || f == nil {
		return os.LookupEnv(name)
	}

	if _, ok := f.files[path]; !ok {
		f.files[path] = f.read(path)
	}

	return f.files[path].text, f.files[path].isRead
}

func (f *Folder) read(path string) file {
	if !filepath.IsAbs(path) {
		path = filepath.Join(f.path, path)
	}

	text, err := limit.ReadFile(path, MaxFileBytes)
	switch {
	case err != nil:
		return file{text: fmt.Sprintf("%v (a path begins at the folder of the route file)", err)}
	case !utf8.Valid(text):
		return file{text: path + " is not UTF-8"}
	}

	return file{strings.ReplaceAll(strings.TrimPrefix(string(text), "\ufeff"), "\r\n", "\n"), true}
}

// Reread returns a Folder with what the same files contain now.
func (f *Folder) Reread() *Folder {
	now := &Folder{path: f.path, files: map[string]file{}}
	for path := range f.files {
		now.files[path] = f.read(path)
	}

	return now
}

// Equals reports whether both have read the same.
func (f *Folder) Equals(other *Folder) bool { return maps.Equal(f.files, other.files) }

type folderKey struct{}

// WithFolder passes a Folder through a function that takes no variables.
func WithFolder(ctx context.Context, f *Folder) context.Context {
	return context.WithValue(ctx, folderKey{}, f)
}

// FolderOf returns the Folder of WithFolder, or nil.
func FolderOf(ctx context.Context) *Folder {
	f, _ := ctx.Value(folderKey{}).(*Folder)
	return f
}
