package file

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/bmatcuk/doublestar/v4"
	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/access"
	"github.com/mqbridge/mqb/internal/crypt"
	"github.com/mqbridge/mqb/internal/durable"
	"github.com/mqbridge/mqb/internal/typed/container"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// attrPath is the partition attribute with the path relative to the root, with slashes. The root
// comes from the configuration, so nodes can mount shared storage in different places.
const attrPath = "path"

// attrEscaped replaces attrPath if the path is not UTF-8. It is escaped as in a URL, because
// partitions are stored as JSON, which cannot hold such a path.
const attrEscaped = "path_escaped"

// source lists and opens the files of one input. It keeps no file open.
type source struct {
	cfg    *Config
	spec   *route.Spec
	node   string // this node's name
	budget *message.Budget
	root   string // static part of the path
	glob   string // the rest, with slashes; "" for a single file
	shared bool
	isPipe bool        // read once and in order: standard input, a named pipe
	opened atomic.Bool // by an earlier run
	// quietPeriod is how long an unfinished last record must stay unchanged until exit_on_empty
	// treats it as finished.
	quietPeriod time.Duration
	knownLogs   sync.Map // names of logs that were listed; see withoutRotated
	listings    listings
	// minReadAhead is how many bytes must be left in the file to start reading ahead.
	minReadAhead int64
	keys         *crypt.Keys     // nil without encryption
	table        *message.Table  // describes the records of csv; nil for other formats
	turns        *message.Budget // counts the Parquet or Avro files that are being decoded
}

func newSource(config any, site connectors.Site) (connectors.Source, error) {
	cfg := config.(*Config)
	s := &source{cfg: cfg, spec: site.Spec, node: site.Env.Node, budget: site.Env.Budget, shared: site.Spec.SharedStorage, quietPeriod: 100 * time.Millisecond, minReadAhead: minReadAhead}
	if err := s.prepareDecoding(); err != nil {
		return nil, fmt.Errorf("file source: %w", err)
	}

	memory := int64(message.DefaultBudget)
	if s.budget != nil {
		memory = s.budget.Size()
	}

	s.turns = message.NewBudget(max(memory/memoryPerTurn, 1))

	p := filepath.ToSlash(filepath.Clean(cfg.Path))
	if s.isPipe = isPipe(cfg.Path); s.isPipe {
		s.root = path.Dir(p)
		return s, nil
	}

	if isPattern(p) {
		if !doublestar.ValidatePattern(p) {
			return nil, connectors.Permanent(fmt.Errorf("file source: %q is not a valid pattern", cfg.Path), "")
		}

		s.root, s.glob = doublestar.SplitPattern(p)
	} else {
		s.root = path.Dir(p)
	}

	return s, nil
}

// isPattern reports whether a path is a pattern. Brackets and braces may be part of the name of an
// existing file. * and ? never are, so that a stray file named *.csv doesn't hide all others.
func isPattern(name string) bool {
	if strings.ContainsAny(name, "*?") {
		return true
	}

	_, err := os.Stat(name)
	return err != nil && strings.ContainsAny(name, "[{")
}

// Partitions implements connectors.Source. It skips hidden files, as shells do, and the manifests
// of part directories. So a directory of parts can be read while it is written.
func (s *source) Partitions(ctx context.Context) ([]connectors.Partition, error) {
	if s.isPipe {
		name := path.Base(filepath.ToSlash(s.cfg.Path))
		if isStdin(s.cfg.Path) {
			name = "stdin"
		}

		return []connectors.Partition{s.newPartition(name)}, nil
	}

	if s.glob == "" {
		st, err := os.Stat(s.cfg.Path)
		if err != nil {
			return nil, fmt.Errorf("file source: %w", err)
		}

		if !st.Mode().IsRegular() {
			return nil, connectors.Permanent(fmt.Errorf("file source: %s is not a regular file", s.cfg.Path), "use a pattern such as "+path.Join(s.cfg.Path, "*")+" for the files in a directory")
		}

		return []connectors.Partition{s.newPartition(path.Base(filepath.ToSlash(s.cfg.Path)))}, nil
	}

	if _, err := os.Stat(s.root); err != nil {
		return nil, fmt.Errorf("file source: %w", err)
	}

	var names []string
	options := []doublestar.GlobOption{doublestar.WithFilesOnly(), doublestar.WithNoHidden()}
	if strings.Contains(s.glob, "**") {
		// A link to a parent directory would be followed again and again, and its files would
		// be read many times.
		options = append(options, doublestar.WithNoFollow())
	}

	err := doublestar.GlobWalk(os.DirFS(s.root), s.glob, func(p string, d fs.DirEntry) error {
		if err := ctx.Err(); err != nil {
			return err
		}

		t := d.Type()
		if t&fs.ModeSymlink != 0 {
			// A broken link stays on the list, so that opening it reports the error.
			if st, err := os.Stat(filepath.Join(s.root, filepath.FromSlash(p))); err == nil {
				t = st.Mode().Type()
			} else {
				t = 0
			}
		}

		if !t.IsRegular() || strings.Contains("/"+p, "/"+parts.ManifestStem) || s.cfg.isTyped() && container.IsMarker(p) {
			return nil
		}

		names = append(names, p)
		return nil
	}, options...)
	if err != nil {
		return nil, fmt.Errorf("file source: list %s: %w", s.cfg.Path, err)
	}

	if !s.cfg.isTyped() {
		names = s.withoutRotated(names)
	}

	out := make([]connectors.Partition, len(names))
	for i, name := range names {
		out[i] = s.newPartition(name)
	}

	return out, nil
}

func (s *source) newPartition(rel string) connectors.Partition {
	p := connectors.Partition{ID: rel, Attributes: map[string]string{attrPath: rel}}
	if !utf8.ValidString(rel) {
		p.ID = strings.ToValidUTF8(rel, "\ufffd") + "#" + hashOf(rel)
		p.Attributes = map[string]string{attrEscaped: url.PathEscape(rel)}
	}

	if !s.shared {
		p.ID, p.Node = s.node+"/"+p.ID, s.node
	}

	p.PartSource = partSource(p.ID)
	return p
}

// partSource names the source of parts. It has the base name of the file for people, and a hash of
// the partition's id because base names repeat.
func partSource(id string) string {
	base := path.Base(id)
	// A part's name must fit into the 255 bytes of a file name.
	for len(base) > 100 || !utf8.ValidString(base) && len(base) > 0 {
		base = base[:len(base)-1]
	}

	return "file-" + base + "-" + hashOf(id)
}

// filePath returns the path of a partition's file.
func (s *source) filePath(p connectors.Partition) (string, error) {
	rel := p.Attributes[attrPath]
	if escaped, ok := p.Attributes[attrEscaped]; ok {
		rel, _ = url.PathUnescape(escaped) // the next check refuses ""
	}

	if rel = filepath.FromSlash(rel); !filepath.IsLocal(rel) {
		return "", connectors.Permanent(fmt.Errorf("file source: partition %q has no usable path %q", p.ID, rel), "")
	}

	if p.Node != "" && p.Node != s.node {
		return "", connectors.Permanent(fmt.Errorf("file source: partition %q is on node %q, this is %q", p.ID, p.Node, s.node), "set shared_storage: true if all nodes mount the same files")
	}

	return filepath.Join(filepath.FromSlash(s.root), rel), nil
}

// Identify implements connectors.Source. The identity grows with the file until it covers the first
// 4 KiB.
func (s *source) Identify(_ context.Context, p connectors.Partition, recorded string) (string, error) {
	name, err := s.filePath(p)
	if err != nil {
		return "", err
	}

	if s.isPipe || s.cfg.isTyped() { // the positions of a typedReader identify its file
		return "", nil
	}

	if recorded == "" {
		name = s.firstFile(name)
	}

	f, err := openRegular(s.spec.Access, name)
	if errors.Is(err, fs.ErrNotExist) {
		if recorded != "" {
			// Open knows from the position whether unread records were lost.
			return recorded, nil
		}

		return "", gapError(fmt.Errorf("%s was deleted before it was read", name))
	}

	if err != nil {
		return "", err
	}

	defer f.Close()
	if recorded != "" {
		id, err := parseIdentity(recorded)
		if err != nil {
			return "", err
		}

		if err := verifyIdentity(f, id, s.shared); err != nil {
			// Open searches for the file under the name that a rotation gave it. If it finds
			// none, it stops the partition.
			return recorded, nil
		}
	}

	id, err := readIdentity(f, s.shared, headBytes)
	return id.String(), err
}

// openRegular opens a regular file for reading. It never blocks on a pipe.
func openRegular(rules *access.Rules, name string) (*os.File, error) {
	st, err := os.Stat(name)
	if err != nil {
		return nil, classifyError(fmt.Errorf("file source: %w", err))
	}

	if !st.Mode().IsRegular() {
		return nil, connectors.Permanent(fmt.Errorf("file source: %s is not a regular file", name), "")
	}

	f, err := rules.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return nil, classifyError(fmt.Errorf("file source: %w", err))
	}

	return f, nil
}

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	if claim.Record.Position.IsZero() && s.cfg.startsAtEnd() && !claim.Late && !claim.Rewound {
		return s.openAtEnd(ctx, claim)
	}

	name, err := s.filePath(claim.Partition)
	if err != nil {
		return nil, err
	}

	at, err := parsePosition(claim.Record.Position)
	if err != nil {
		return nil, connectors.Permanent(err, "")
	}

	if s.isPipe {
		return s.openPipe(claim, at)
	}

	if s.cfg.isTyped() {
		return s.newTypedReader(claim, name, at, nil), nil
	}

	f, moved, err := s.locateFile(name, cmp.Or(at.File, claim.Record.Source))
	if errors.Is(err, fs.ErrNotExist) {
		if at.AtEnd {
			return deletedFile{}, nil
		}

		return nil, gapError(fmt.Errorf("%s was deleted before it was read to its end: the position is record %d at byte %d", name, at.Record, at.Offset))
	}

	if err != nil {
		return nil, err
	}

	if moved {
		at.File, claim.Record.Source = "", ""
	}

	r, err := s.readFile(f, claim, at)
	if err != nil || s.cfg.Delete {
		return r, err
	}

	return &rotatedLog{source: s, claim: claim, path: name, current: r.(*reader)}, nil
}

// readFile returns a reader of f, which owns f. On an error it closes f.
func (s *source) readFile(f *os.File, claim connectors.Claim, at filePosition) (connectors.Reader, error) {
	r, err := s.newReader(f, claim, at)
	if err != nil {
		f.Close()
		return nil, err
	}

	return r, nil
}

// openPipe reads a pipe from its current place. A pipe cannot go back, so a second run would miss
// what the first one read but did not commit. Only the first run may open it.
func (s *source) openPipe(claim connectors.Claim, at filePosition) (connectors.Reader, error) {
	name := s.cfg.Path
	if isStdin(name) {
		name = "standard input"
	}

	switch {
	case at != filePosition{}:
		return nil, connectors.Permanent(fmt.Errorf("file source: %s cannot be resumed at record %d: a pipe is read once, and records that the previous run read but did not commit are lost", name, at.Record),
			"reset the position of this partition to read the rest of the pipe as a new input, or read from a file")
	case s.opened.Swap(true):
		return nil, connectors.Permanent(fmt.Errorf("file source: %s was read by a run that has ended: a pipe is read once", name), "start the command again, or read from a file")
	}

	f, err := openPipe(s.spec.Access, s.cfg.Path, !cmp.Or(claim.Spec, s.spec).ExitOnEmpty && !s.cfg.isTyped())
	if err != nil {
		return nil, err
	}

	if s.cfg.isTyped() {
		return s.newTypedReader(claim, name, at, f), nil
	}

	return s.readFile(f, claim, at)
}

// Check implements connectors.Source. It opens each file.
func (s *source) Check(ctx context.Context) error {
	parts, err := s.Partitions(ctx)
	if err != nil {
		return err
	}

	for _, p := range parts {
		name, err := s.filePath(p)
		if err != nil {
			return err
		}

		if s.isPipe {
			return nil // reading would consume it
		}

		f, err := openRegular(s.spec.Access, name)
		if err != nil {
			return err
		}

		f.Close()
	}

	return nil
}

func (s *source) Close() error { return nil }

// classifyError gives an error of the file system its class. A missing file may still appear. A
// forbidden one stays forbidden until somebody changes its permissions.
func classifyError(err error) error {
	switch {
	case access.IsDenied(err):
		return connectors.Permanent(err, "")
	case errors.Is(err, fs.ErrPermission):
		return connectors.Permanent(err, "give the user that mqb runs as access to it")
	case errors.Is(err, unix.ENAMETOOLONG):
		return connectors.Permanent(err, "use a shorter name: it may have 255 bytes, and the manifest of an appended file adds 10")
	case durable.IsDiskFull(err):
		return &connectors.Error{Class: connectors.ClassRetryable, Err: err, Hint: "free space on the disk; the route then continues by itself"}
	}

	return err
}

// deletedFile is the reader of a file that was deleted after it was read to its end.
type deletedFile struct{}

func (deletedFile) Read(ctx context.Context) (*message.Batch, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	return nil, connectors.ErrEndOfInput
}
func (deletedFile) Settle(context.Context, message.Position) error { return nil }
func (deletedFile) Lag() int64                                     { return 0 }
func (deletedFile) Close() error                                   { return nil }
