// Package filesource is the input "file". It lists files as partitions, and follows logs across rotations.
//
// A log and its rotated files are one partition. Positions name the file, so a run finds it under its new name.
// Under its own name, a file is known by its inode and its first 4 KiB. Under another one, it needs proof (log_proof.go).
//
// # Rotated files
//
// A position in a text file has the file's inode, its creation time, and a CRC-32C of its text up to the end of the
// batch. Until the first commit, the claim has a checksum, or for an empty log the rotated files that exist. The lister
// of a route keeps its logs open, and runs on that node read from these descriptors what they can't find by name.
//
// Names and times only choose the candidates. A rotated file may also be a partition of its own. Before it begins, it
// looks at the log's checkpoint, which also lists the last files that the log has finished.
//
// The proof is the same inode and creation time, or all the text that was read from the log. A header or an empty file
// proves nothing. Files that were rotated after a proven one are part of the log too, if their names have the same
// shape. A file that has begun to be read on its own keeps its partition.
//
// A copy from copytruncate may lack the last lines that were read. It is then known only by its first 4 KiB, and so is
// a file that hasn't grown since 0.3.0 read it. If files beside a log begin with the same 4 KiB, they count as
// exports. One that path doesn't match then causes a warning instead of a gap.
//
// After copytruncate, a writer that doesn't append leaves zero bytes. A run skips them if the partition has seen the
// log being emptied, unless the encoding or the delimiter has zero bytes.
//
// # Drop folders
//
// Without complete_files or unchanged_for, a file is taken away as soon as it is loaded, unless it has grown, lacks
// its last line end, or has a writer. Linux shows any writer of a local file that mqb owns, or with CAP_LEASE. For a
// file of another user or on another file system, it shows only a writer that has written since the route began, and
// hasn't closed the file. A file that ends in zero bytes isn't read while it has a writer.
//
// mqb asks the kernel for writers, with a lease or inotify. If one may be unseen, a file stays open after it is taken
// away, and a position names it again if it grows. The next file of that name doesn't wait for it.
// A run with an end waits instead until such files are 10 s old. They wait together, and older ones don't wait.
//
// Record numbers continue from one file of a name to the next, but skip two, or a billion before a corrected file.
package filesource

import (
	"cmp"
	"context"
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

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/message"
)

// attrPath is the partition attribute with the path relative to the root, with slashes. The root
// comes from the configuration, so nodes can mount shared storage in different places.
const attrPath = "path"

// attrEscaped replaces attrPath if the path is not UTF-8. It is escaped as in a URL, because
// partitions are stored as JSON, which cannot hold such a path.
const attrEscaped = "path_escaped"

// Source lists and opens the files of one input. Only Keep leaves files open.
type Source struct {
	*records.Input
	node       string      // this node's name
	root       string      // static part of the path
	glob       string      // the rest, with slashes; "" for a single file
	folder     fs.FS       // root, for a pattern
	opened     atomic.Bool // by an earlier run
	listings   listings
	known      knownTexts
	patience   time.Duration // see RotatedLog.hasPatience
	commitTime time.Duration // see RotatedLog.awaitRival
	rivalPoll  time.Duration // how often a run that ends asks meanwhile; with 0, it leaves that to its caller
	isNested   bool          // in another input
	keeper     keeper

	// Now is time.Now, except in tests.
	Now func() time.Time
	// FindWriter is findWriter, except in tests.
	FindWriter func(f *os.File, path string) Writer

	guessWarning sync.Once
}

func New(config any, site connectors.Site) (connectors.Source, error) {
	cfg := config.(*fileconfig.Config)
	input, err := records.NewInput(cfg, site)
	if err != nil {
		return nil, fmt.Errorf("file source: %w", err)
	}

	s := &Source{Input: input, node: site.Env.Node, isNested: site.IsNested, Now: time.Now, FindWriter: findWriter}
	s.keeper.routes = keptRoutes.In(site.Env.Scope)
	s.listings.maxRest, s.patience, s.commitTime, s.rivalPoll = maxListingRest, defaultPatience, defaultCommitTime, defaultCommitTime/20
	p := filepath.ToSlash(filepath.Clean(cfg.Path))
	if s.IsPipe {
		s.root = path.Dir(p)
		return s, nil
	}

	if disk.IsPattern(p) {
		if !doublestar.ValidatePattern(p) {
			return nil, connectors.Permanent(fmt.Errorf("file source: %q is not a valid pattern", cfg.Path), "")
		}

		s.root, s.glob = doublestar.SplitPattern(p)
		s.folder = os.DirFS(s.root)
	} else {
		s.root = path.Dir(p)
	}

	return s, nil
}

func (s *Source) NewPartition(rel string) connectors.Partition {
	p := connectors.Partition{ID: rel, Attributes: map[string]string{attrPath: rel}}
	if !utf8.ValidString(rel) {
		p.ID = strings.ToValidUTF8(rel, "\ufffd") + "#" + disk.HashOf(rel)
		p.Attributes = map[string]string{attrEscaped: url.PathEscape(rel)}
	}

	if !s.Shared {
		p.ID, p.Node = s.node+"/"+p.ID, s.node
	}

	p.PartSource = PartSource(p.ID)
	return p
}

// PartSource names the source of parts. It has the base name of the file for people, and a hash of
// the partition's id because base names repeat.
func PartSource(id string) string {
	base := path.Base(id)
	// A part's name must fit into the 255 bytes of a file name.
	for len(base) > 100 || !utf8.ValidString(base) && len(base) > 0 {
		base = base[:len(base)-1]
	}

	return "file-" + base + "-" + disk.HashOf(id)
}

// relativePath returns the path of a partition's file below the root, or "".
func relativePath(attributes map[string]string) string {
	rel := attributes[attrPath]
	if escaped, ok := attributes[attrEscaped]; ok {
		rel, _ = url.PathUnescape(escaped)
	}

	return rel
}

// FilePath returns the path of a partition's file.
func (s *Source) FilePath(p connectors.Partition) (string, error) {
	rel := filepath.FromSlash(relativePath(p.Attributes))
	if !filepath.IsLocal(rel) {
		return "", connectors.Permanent(fmt.Errorf("file source: partition %q has no usable path %q", p.ID, rel), "")
	}

	if p.Node != "" && p.Node != s.node {
		return "", connectors.Permanent(fmt.Errorf("file source: partition %q is on node %q, this is %q", p.ID, p.Node, s.node), "set shared_storage: true if all nodes mount the same files")
	}

	return filepath.Join(filepath.FromSlash(s.root), rel), nil
}

// Identify implements connectors.Source.
func (s *Source) Identify(ctx context.Context, p connectors.Partition, recorded string) (string, error) {
	name, err := s.FilePath(p)
	if err != nil {
		return "", err
	}

	if s.IsPipe || s.Config.IsTyped() || IsJoined(p) { // the positions of these readers identify their files
		return "", nil
	}

	if s.Config.UnchangedFor > 0 { // an upload may still begin again
		return recorded, nil
	}

	if fileconfig.TakesFiles(s.Config) {
		return s.identifyTaken(name, recorded)
	}

	return s.identifyLog(ctx, name, recorded)
}

// Open implements connectors.Source.
func (s *Source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	switch {
	case fileconfig.TakesFiles(s.Config):
		return s.openTaking(claim)
	case s.Config.UnchangedFor > 0:
		return s.openWhenUnchanged(claim)
	}

	return s.openNow(ctx, claim)
}

// openNow returns a reader that neither waits for its file nor takes it away.
func (s *Source) openNow(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	if IsJoined(claim.Partition) {
		return s.openJoined(ctx, claim)
	}

	if claim.Record.Position.IsZero() && s.Config.StartsAtEnd() && !claim.Late && !claim.Rewound {
		return s.openAtEnd(ctx, claim)
	}

	name, err := s.FilePath(claim.Partition)
	if err != nil {
		return nil, err
	}

	at, err := records.ParsePosition(claim.Record.Position)
	if err != nil {
		return nil, connectors.Permanent(err, "")
	}

	if s.IsPipe {
		return s.openPipe(claim, at)
	}

	if s.Config.IsTyped() {
		return s.NewTypedReader(claim, name, at, nil), nil
	}

	return s.openLog(ctx, claim, name)
}

// readFile returns a reader of f, which owns f. On an error it closes f.
func (s *Source) readFile(f *os.File, claim connectors.Claim, at records.Position) (connectors.Reader, error) {
	name, _ := s.FilePath(claim.Partition) // Open has checked it
	r, err := s.NewReader(f, name, claim, at)
	if err != nil {
		f.Close()
		return nil, err
	}

	return r, nil
}

// openPipe reads a pipe from its current place. A pipe cannot go back, so a second run would miss
// what the first one read but did not commit. Only the first run may open it.
func (s *Source) openPipe(claim connectors.Claim, at records.Position) (connectors.Reader, error) {
	name := s.Config.Path
	if disk.IsStdin(name) {
		name = "standard input"
	}

	switch {
	case at != records.Position{}:
		err := fmt.Errorf("file source: %s cannot be resumed at record %d: a pipe is read once, and records that the previous run read but did not commit are lost", name, at.Record)
		return nil, remedy.Advice(func(p remedy.Partition) string { return remedy.InputReplaced(p, "pipe") }).Attach(connectors.Permanent(err, ""))
	case s.opened.Swap(true):
		return nil, connectors.Permanent(fmt.Errorf("file source: %s was read by a run that has ended: a pipe is read once", name), "start the command again, or read from a file")
	}

	f, err := disk.OpenPipe(s.Spec.Access, s.Config.Path, !cmp.Or(claim.Spec, s.Spec).ExitOnEmpty && !s.Config.IsTyped())
	if err != nil {
		return nil, err
	}

	if s.Config.IsTyped() {
		return s.NewTypedReader(claim, name, at, f), nil
	}

	return s.readFile(f, claim, at)
}

// Check implements connectors.Source. It opens each file.
func (s *Source) Check(ctx context.Context) error {
	parts, err := s.listFiles(ctx, true)
	if s.isAwaited(err) {
		return nil
	}

	if _, err := idle.SplitPartial(err); err != nil { // see Warnings
		return err
	}

	for _, p := range parts {
		name, err := s.FilePath(p)
		if err != nil {
			return err
		}

		if s.IsPipe {
			return nil // reading would consume it
		}

		f, err := disk.OpenRegular(s.Spec.Access, name)
		if err != nil {
			return err
		}

		f.Close()
	}

	return nil
}

// DeletedFile is the reader of a file that was deleted after it was read to its end.
type DeletedFile struct{}

func (DeletedFile) Read(ctx context.Context) (*message.Batch, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	return nil, connectors.ErrEndOfInput
}

func (DeletedFile) Settle(context.Context, message.Position) error { return nil }

// IdleState implements idle.Reader.
func (DeletedFile) IdleState() idle.State { return idle.State{} }

func (DeletedFile) Lag() int64 { return 0 }

func (DeletedFile) Close() error { return nil }
