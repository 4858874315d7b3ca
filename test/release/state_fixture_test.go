//go:build servers

package release

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// fixture has the content of files by their names. The name of a directory ends with a slash.
type fixture map[string][]byte

func (f fixture) add(prefix string, other fixture) {
	for name, data := range other {
		f[prefix+name] = data
	}
}

func (f fixture) below(prefix string) fixture {
	found := fixture{}
	for name, data := range f {
		if rest, ok := strings.CutPrefix(name, prefix); ok {
			found[rest] = data
		}
	}

	return found
}

// readTree leaves out what vanishes after it was listed, such as a temporary file of a running route.
func readTree(t *testing.T, dir string) fixture {
	t.Helper()
	f, tree := fixture{}, os.DirFS(dir)
	must(t, fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
		case entry.IsDir():
			f[name+"/"] = nil
		default:
			f[name], err = fs.ReadFile(tree, name)
		}

		if name != "." && errors.Is(err, fs.ErrNotExist) {
			delete(f, name)
			return nil
		}

		return err
	}))

	return f
}

func (f fixture) writeTree(t *testing.T, dir string) {
	t.Helper()
	for _, name := range slices.Sorted(maps.Keys(f)) {
		if strings.HasSuffix(name, "/") {
			must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
		} else {
			must(t, os.WriteFile(filepath.Join(dir, name), f[name], 0o600))
		}
	}
}

func readFixture(t *testing.T, path string) fixture {
	t.Helper()
	plain, err := gzip.NewReader(strings.NewReader(readFile(t, path)))
	must(t, err)
	return readArchive(t, plain)
}

func readArchive(t *testing.T, plain io.Reader) fixture {
	t.Helper()
	f, archive := fixture{}, tar.NewReader(plain)
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return f
		}

		must(t, err)
		f[header.Name], err = io.ReadAll(archive)
		must(t, err)
	}
}

func (f fixture) archive(t *testing.T) []byte {
	t.Helper()
	var plain bytes.Buffer
	archive := tar.NewWriter(&plain)
	for _, name := range slices.Sorted(maps.Keys(f)) {
		must(t, archive.WriteHeader(&tar.Header{Name: name, Size: int64(len(f[name])), Mode: 0o700}))
		_, err := archive.Write(f[name])
		must(t, err)
	}

	must(t, archive.Close())
	return plain.Bytes()
}

func (f fixture) write(t *testing.T, path string) {
	t.Helper()
	var packed bytes.Buffer
	compressor, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	must(t, err)

	_, err = compressor.Write(f.archive(t))
	must(t, errors.Join(err, compressor.Close(), os.MkdirAll(filepath.Dir(path), 0o755)))
	must(t, os.WriteFile(path, packed.Bytes(), 0o644))
}

func TestATreeIsReadWithoutTheFilesThatHaveVanished(t *testing.T) {
	dir := t.TempDir()
	fixture{"part": []byte("kept")}.writeTree(t, dir)

	// A link without a target is listed and can't be opened, like a file that was removed in between.
	must(t, os.Symlink("gone", filepath.Join(dir, ".spool")))
	if files := readTree(t, dir); len(files) != 1 || string(files["part"]) != "kept" {
		t.Errorf("read %q", files)
	}
}
