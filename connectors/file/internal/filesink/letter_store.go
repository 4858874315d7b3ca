package filesink

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file/internal/partdir"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/message/envelope"
	"github.com/mqbridge/mqb/route"
)

var (
	_ letter.Store      = (*sink)(nil)
	_ letter.Diverter   = (*sink)(nil)
	_ letter.Identifier = (*sink)(nil)
)

// ReplayTarget implements letter.Diverter. A replay can't append to the file of the route: the route's
// record has its length, so its next run would cut the replayed records off.
func (s *sink) ReplayTarget(partition connectors.Partition) string {
	if s.cfg.NameBy == "source_position" || disk.IsStream(s.cfg.Path) {
		return ""
	}

	if !s.cfg.OnePartition() {
		return s.targetPath(partition)
	}

	dir, name := filepath.Split(filepath.Clean(s.cfg.Path))
	stem, extensions, _ := strings.Cut(name[1:], ".")

	return dir + strings.TrimSuffix(name[:1]+stem+"."+partition.ID+"."+extensions, ".")
}

// appendPath returns the file that a partition appends its records to.
func (s *sink) appendPath(partition connectors.Partition) string {
	if letter.IsReplay(partition) {
		return s.ReplayTarget(partition)
	}

	return s.targetPath(partition)
}

// LetterPlace implements letter.Store.
func (s *sink) LetterPlace() (string, error) {
	if disk.IsStream(s.cfg.Path) {
		return "", fmt.Errorf("%s is a stream", s.cfg.Path)
	}

	if name := s.cfg.ContentFormat().Name(); name != format.Normal && name != format.JSON {
		return "", fmt.Errorf("%s has format: %s, which keeps no ids and reasons (use format: json)", s.cfg.Path, name)
	}

	return filepath.Abs(s.cfg.Path)
}

// LetterStoreID implements letter.Identifier. The id is in a hidden file, since ChangeLetters replaces the others.
func (s *sink) LetterStoreID(ctx context.Context) (string, error) {
	path := filepath.Clean(s.cfg.Path)
	if err := s.spec.Access.CheckFile(path); err != nil {
		return "", err
	}

	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}

	fixed, _, _ := strings.Cut(path, fileconfig.PartitionToken)
	parent, _ := filepath.Split(fixed)
	dir, name := partdir.Directory{Path: filepath.Clean(parent), Mode: 0o644}, "."+strings.ReplaceAll(path[len(parent):], "/", "-")+".mqb-id"

	id, err := dir.Read(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		if err = dir.Create(ctx, name, []byte(rand.Text())); err == nil {
			id, err = dir.Read(ctx, name) // another replay may have been first
		}
	}

	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}

	return string(id), err
}

// letterFiles returns the files of the dlq. They need not exist.
func (s *sink) letterFiles() ([]string, error) {
	if !strings.Contains(s.cfg.Path, fileconfig.PartitionToken) {
		return []string{filepath.Clean(s.cfg.Path)}, nil
	}

	pattern := strings.NewReplacer(fileconfig.PartitionToken, "[^.]*", "*", `\*`, "?", `\?`, "[", `\[`, "{", `\{`, "}", `\}`, `\`, `\\`).Replace(s.cfg.Path)
	paths, err := doublestar.FilepathGlob(filepath.Clean(pattern), doublestar.WithFailOnIOErrors())
	slices.Sort(paths)
	return paths, err
}

// eachLetterFile skips files that don't exist.
func (s *sink) eachLetterFile(open func(path string) (*os.File, error), use func(path string, f *os.File) error) error {
	paths, err := s.letterFiles()
	if err != nil {
		return err
	}

	for _, path := range paths {
		f, err := open(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}

		if err == nil {
			err = errors.Join(use(path, f), f.Close())
		}

		if err != nil {
			return err
		}
	}

	return nil
}

// ReadLetters implements letter.Store. It takes no lock, and ignores a line that isn't complete yet.
func (s *sink) ReadLetters(ctx context.Context, visit func(*letter.Letter) error) error {
	open := func(path string) (*os.File, error) { return s.spec.Access.OpenFile(path, os.O_RDONLY, 0) }

	return s.eachLetterFile(open, func(_ string, f *os.File) error {
		return s.scanLetters(ctx, f, func(_ []byte, _ *message.Batch, l *letter.Letter) error {
			if l == nil {
				return nil
			}

			return visit(l)
		})
	})
}

// scanLetters calls visit for each line, with its delimiter and its message. The letter is nil if
// the line is something else.
func (s *sink) scanLetters(ctx context.Context, f *os.File, visit func(line []byte, parsed *message.Batch, l *letter.Letter) error) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}

	delimiter, asJSON := s.cfg.ContentFormat().DelimiterBytes(), s.cfg.ContentFormat().Name() == format.JSON
	lines := bufio.NewScanner(io.NewSectionReader(f, 0, info.Size()))
	lines.Buffer(make([]byte, writeBytes), math.MaxInt32)
	lines.Split(func(text []byte, atEnd bool) (int, []byte, error) {
		if at := bytes.Index(text, delimiter); at >= 0 {
			return at + len(delimiter), text[:at+len(delimiter)], nil
		}

		if atEnd && len(text) > 0 {
			return len(text), text, nil
		}

		return 0, nil, nil
	})

	parsed := message.NewBatch()
	for lines.Scan() {
		if err := ctx.Err(); err != nil {
			return err
		}

		if err := visit(lines.Bytes(), parsed, parseLetter(parsed, bytes.TrimSuffix(lines.Bytes(), delimiter), asJSON)); err != nil {
			return err
		}
	}

	return lines.Err()
}

func parseLetter(parsed *message.Batch, line []byte, asJSON bool) *letter.Letter {
	parsed.Clear()
	if envelope.Unwrap(parsed, line, 0, 0, asJSON) != envelope.Unwrapped {
		envelope.Add(parsed, line, 0, 0, asJSON)
	}

	id, isEnvelope := parsed.Meta(0, route.IDKey)
	if !isEnvelope {
		return nil
	}

	l := &letter.Letter{ID: string(id), Payload: bytes.Clone(parsed.Payload(0)), Metadata: make(map[string]string, parsed.MetaLen(0))}
	for n := range parsed.MetaLen(0) {
		name, value := parsed.MetaAt(0, n)
		l.Metadata[string(name)] = string(value)
	}

	return l
}

// ChangeLetters implements letter.Store. It replaces each file by a changed copy, so that a crash leaves
// one of the two. It holds the lock meanwhile, and routes then append to the copy.
func (s *sink) ChangeLetters(ctx context.Context, changes letter.Changes) error {
	open := func(path string) (*os.File, error) {
		return openLocked(ctx, path, func() (*os.File, error) { return s.spec.Access.OpenFile(path, os.O_RDWR, 0) })
	}

	return s.eachLetterFile(open, func(path string, f *os.File) error {
		if _, err := os.Lstat(ManifestPath(path)); err == nil {
			return fmt.Errorf("%s is not a dlq: a route appends its records to it", path)
		}

		if err := s.replaceLetterFile(ctx, path, f, changes); err != nil {
			return fmt.Errorf("rewrite %s: %w", path, err)
		}

		return nil
	})
}

func (s *sink) replaceLetterFile(ctx context.Context, path string, f *os.File, changes letter.Changes) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}

	// The lock makes the name ours. A crash may have left the file.
	name := filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".mqb-copy")
	_ = os.Remove(name)
	changed, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600) // #nosec G304 -- beside a file that the route may write
	if err != nil {
		return err
	}
	defer changed.Close()

	hasChanged, err := s.copyLetters(ctx, changed, f, changes)
	if err == nil && hasChanged {
		err = errors.Join(copyOwnership(changed, f), changed.Sync())
	}

	if err != nil || !hasChanged {
		return errors.Join(err, os.Remove(name))
	}

	// A route that finds the copy must wait until its name is durable. Its letters could be lost otherwise.
	if _, err := tryLock(changed); err != nil {
		return err
	}

	if err := os.Rename(name, path); err != nil {
		return err
	}

	return durable.SyncDir(filepath.Dir(path))
}

func (s *sink) copyLetters(ctx context.Context, to, from *os.File, changes letter.Changes) (hasChanged bool, err error) {
	encoder, err := format.NewEncoder(s.cfg.ContentFormat(), connectors.Claim{Leg: connectors.LegDeadLetters})
	if err != nil {
		return false, err
	}

	out := bufio.NewWriterSize(to, writeBytes)
	err = s.scanLetters(ctx, from, func(line []byte, parsed *message.Batch, l *letter.Letter) error {
		var change *letter.Change
		if l != nil {
			change = changes.Find(l)
		}

		if change != nil {
			if hasChanged = true; change.Remove {
				return nil
			}

			var refused *connectors.RowsError
			parsed.SetPayload(0, change.Payload)
			if line, refused = encoder.Append(nil, parsed, 0, 1); refused != nil {
				return refused
			}
		}

		_, err := out.Write(line)
		return err
	})

	return hasChanged, errors.Join(err, out.Flush())
}

// copyOwnership keeps the file writable for the route if another user, such as root, replaces it.
func copyOwnership(to, from *os.File) error {
	info, err := from.Stat()
	if err != nil {
		return err
	}

	if owner, ok := info.Sys().(*syscall.Stat_t); ok {
		if err := to.Chown(int(owner.Uid), int(owner.Gid)); err != nil {
			return fmt.Errorf("%w (run the command as the owner of the file)", err)
		}
	}

	return to.Chmod(info.Mode().Perm())
}

// openLocked opens the file of a dlq and locks it. If the file was replaced while it waited, it
// opens the new one.
func openLocked(ctx context.Context, path string, open func() (*os.File, error)) (*os.File, error) {
	for {
		f, err := open()
		if err != nil {
			return nil, err
		}

		isLocked, err := tryLock(f)
		if isLocked && isAtPath(f, path) {
			return f, nil
		}

		if err := errors.Join(err, f.Close()); err != nil {
			return nil, err
		}

		if err := wait.Sleep(ctx, lockPoll); err != nil {
			return nil, fmt.Errorf("waiting for its lock: %w", err)
		}
	}
}

func isAtPath(f *os.File, path string) bool {
	opened, err := f.Stat()
	current, statErr := os.Stat(path)

	return err == nil && statErr == nil && os.SameFile(opened, current)
}
