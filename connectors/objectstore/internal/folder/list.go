package folder

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
)

// maxWalks bounds the listings whose state is kept between pages. Any other one reads its directories again.
const maxWalks = 16

var errRootChanged = errors.New("the folder was removed, replaced or unmounted during the listing")

// walk lists keys in order. A directory has no order, so it holds the names of each one that it is in.
type walk struct {
	store *store
	query blob.Query
	after string // the last key of the previous page
	// root is the directory of the prefix when the walk began, or nil if it was missing.
	root fs.FileInfo
	// pending are the keys to visit, with the next one at the end. Those of folders end with a slash.
	pending []string
}

// List returns tokens of the form id/key. With the id, no listing continues from the older names of another.
func (s *store) List(ctx context.Context, query blob.Query) (blob.Page, error) {
	page := blob.Page{Now: time.Now()}
	w, err := s.resumeWalk(query)
	for err == nil && len(w.pending) > 0 {
		key := w.pending[len(w.pending)-1]
		w.pending = w.pending[:len(w.pending)-1]
		err = cmp.Or(w.visit(key, &page), ctx.Err())

		if len(page.Objects)+len(page.Folders) == int(query.Limit) && len(w.pending) > 0 {
			page.Next = rand.Text() + "/" + key
			break
		}
	}

	if err == nil {
		page.IsMissing, err = w.checkRoot()
	}

	if err == nil && page.Next != "" && query.Limit > 1 { // one name is a check, which nobody continues
		s.walks.Add(page.Next, w)
	}

	return page, err
}

func (s *store) resumeWalk(query blob.Query) (*walk, error) {
	if w, ok := s.walks.Peek(query.Token); ok && s.walks.Remove(query.Token) {
		return w, nil
	}

	w := &walk{store: s, query: query}
	_, w.after, _ = strings.Cut(query.Token, "/")

	folder, _ := path.Split(query.Prefix)
	w.root, _ = os.Stat("/" + folder) // reading it reports any other error
	if "/"+query.Prefix == s.base {   // the folder around it may be out of reach
		w.pending = []string{query.Prefix + "/", query.Prefix}
		return w, s.rules.CheckFile(s.base)
	}

	return w, w.enter(folder)
}

// checkRoot refuses a page if the directory has gone meanwhile. Its files would seem deleted.
func (w *walk) checkRoot() (isMissing bool, err error) {
	if w.root == nil {
		return true, nil
	}

	folder, _ := path.Split(w.query.Prefix)
	if now, err := os.Stat("/" + folder); err != nil || !os.SameFile(w.root, now) {
		return false, errRootChanged
	}

	return false, nil
}

func (w *walk) visit(key string, page *blob.Page) error {
	if strings.HasSuffix(key, "/") {
		return w.visitFolder(key, page)
	}

	info, err := os.Stat("/" + key)
	switch {
	case isMissing(err), errors.Is(err, unix.ELOOP):
		return nil
	case err == nil && info.Mode().IsRegular() && key > w.after:
		page.Objects = append(page.Objects, toObject(key, info))
	}

	return err
}

func (w *walk) visitFolder(key string, page *blob.Page) error {
	if w.query.Shallow {
		page.Folders = append(page.Folders, key)
		return nil
	}

	// The root of a volume has such folders. They hold no records.
	err := w.enter(key)
	if name := path.Base(key); errors.Is(err, fs.ErrPermission) && (name == "lost+found" || name[0] == '.') {
		return nil
	}

	return err
}

// enter adds the entries of a folder. It doesn't follow links to folders, which would repeat records.
func (w *walk) enter(folder string) error {
	first := len(w.pending)
	err := w.store.eachEntry("/"+folder, func(entry fs.DirEntry) {
		key := folder + entry.Name()
		if entry.IsDir() {
			key += "/"
		}

		isAhead := key > w.after || entry.IsDir() && !w.query.Shallow && strings.HasPrefix(w.after, key)
		if isAhead && strings.HasPrefix(key, w.query.Prefix) && !strings.HasPrefix(entry.Name(), stagingStem) {
			w.pending = append(w.pending, key)
		}
	})

	slices.SortFunc(w.pending[first:], func(a, b string) int { return strings.Compare(b, a) })
	return err
}

// eachEntry takes a missing directory for an empty one. List tells the two apart for its root.
func (s *store) eachEntry(path string, fn func(fs.DirEntry)) error {
	dir, err := s.rules.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if isMissing(err) {
		return nil
	}

	if err != nil {
		return err
	}

	defer dir.Close()

	for err == nil {
		var entries []fs.DirEntry
		entries, err = dir.ReadDir(4096)
		for _, entry := range entries {
			fn(entry)
		}
	}

	if errors.Is(err, io.EOF) || isMissing(err) {
		return nil
	}

	return err
}
