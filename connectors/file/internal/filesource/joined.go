package filesource

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// IsJoined reports whether a partition has several files.
func IsJoined(p connectors.Partition) bool { return p.Attributes[fileconfig.AttrJoined] != "" }

// Partitions implements connectors.Source. Each file is one. But an output that is a single file takes only
// one partition, so a route that ends reads its files one after another. So does a restore, to keep the order.
func (s *Source) Partitions(ctx context.Context) ([]connectors.Partition, error) {
	if fileconfig.TakesFiles(s.Config) {
		return s.listTaken(ctx)
	}

	files, err := s.listFiles(ctx, true)
	switch isRestore := s.glob != "" && s.Config.ContentFormat().Faithful; {
	case isRestore && !s.Spec.ExitOnEmpty:
		return nil, connectors.Permanent(errors.New("file source: with faithful_copy, the files of a pattern are read once and in order, so new ones would be missed"),
			"set exit_on_empty: true, or follow the folder with object_store and a url such as file:///srv/backup/")
	case isRestore && len(files) > 0:
	case len(files) < 2 || s.isNested || !fileconfig.JoinsFiles(s.Spec):
		return files, err
	}

	joined := s.NewPartition(s.glob)
	joined.Attributes[fileconfig.AttrJoined] = "true"

	return []connectors.Partition{joined}, nil
}

// joinedPosition is a position in one of the files. Records are numbered through all of them.
type joinedPosition struct {
	Path  string `json:"path"`
	Index int    `json:"index"`
	// First is the number of the file's first record.
	First int64 `json:"first"`
	// Earlier is a hash of its name, and of the names and sizes of the files before it.
	Earlier string           `json:"earlier"`
	Inner   message.Position `json:"inner"`
}

func (p joinedPosition) at(inner message.Position) message.Position {
	p.Inner = inner
	token, _ := json.Marshal(p) // it has only numbers and text
	number, _ := inner.Number()

	return message.Position{Token: token, Sort: message.SortKey(p.First + number)}
}

// joinedPositioner is a message.Positioner.
type joinedPositioner struct {
	file  joinedPosition
	inner message.Positioner
}

func (p *joinedPositioner) After(m *message.Message) message.Position {
	original := *m
	original.Ordinal -= p.file.First

	return p.file.at(p.inner.After(&original))
}

type joinedFile struct {
	partition     connectors.Partition
	path, earlier string
}

// listJoined returns the files in the order in which they are read. Rotated logs count as files of their own,
// since looking for them would list the directory once for each file.
func (s *Source) listJoined(ctx context.Context) ([]joinedFile, error) {
	partitions, err := s.listFiles(ctx, false)
	if err != nil {
		return nil, err
	}

	var written os.FileInfo
	if output, ok := s.Spec.Output.Config.(*fileconfig.Config); ok {
		written, _ = os.Stat(output.Path) // it may not exist
	}

	slices.SortFunc(partitions, func(a, b connectors.Partition) int { return strings.Compare(a.ID, b.ID) })
	if s.Config.ContentFormat().Faithful { // the names of parts have their order, and folders of dates may not
		slices.SortStableFunc(partitions, func(a, b connectors.Partition) int { return strings.Compare(filepath.Base(a.ID), filepath.Base(b.ID)) })
	}

	files, earlier := make([]joinedFile, len(partitions)), ""
	for i, partition := range partitions {
		path, err := s.FilePath(partition)
		if err != nil {
			return nil, err
		}

		info, err := os.Stat(path)
		if err != nil {
			return nil, connectors.Permanent(fmt.Errorf("file source: %w", err), "")
		}

		if os.SameFile(info, written) {
			return nil, connectors.Permanent(fmt.Errorf("file source: input %s and the output are the same file", path), "write to a file that the pattern doesn't match")
		}

		files[i] = joinedFile{partition, path, disk.HashOf(earlier + partition.ID)}
		earlier = fmt.Sprintln(files[i].earlier, info.Size())
	}

	return files, nil
}

// joinedReader reads a joined partition. It has one file open at a time.
type joinedReader struct {
	source *Source
	claim  connectors.Claim
	files  []joinedFile
	file   joinedPosition   // of current
	end    message.Position // of the last batch

	columns     []string // of the last file with records
	columnsPath string

	mu       sync.Mutex // only Read changes current, but Close uses it
	current  connectors.Reader
	isClosed bool
}

func (s *Source) openJoined(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	files, err := s.listJoined(ctx)
	if err != nil {
		return nil, err
	}

	r := &joinedReader{source: s, claim: claim, files: files, end: claim.Record.Position, current: DeletedFile{}}
	var at joinedPosition
	if !r.end.IsZero() && json.Unmarshal(r.end.Token, &at) != nil || at.Index < 0 {
		return nil, fmt.Errorf("file source: position %q is not one of several files: %w", r.end.Sort, checkpoint.ErrForeign)
	}

	if at.Index >= len(files) || !r.end.IsZero() && files[at.Index].earlier != at.Earlier {
		err := fmt.Errorf("file source: cannot resume in %s: files up to it were added, removed or changed", at.Path)
		return nil, remedy.Advice(remedy.JoinedFilesChanged).Attach(connectors.Permanent(err, ""))
	}

	if err := r.openFile(ctx, at); err != nil {
		return nil, err
	}

	return r, nil
}

// openFile replaces the current reader. The inner position tells whether a resumed file is still the same.
func (r *joinedReader) openFile(ctx context.Context, at joinedPosition) error {
	file, claim := r.files[at.Index], r.claim
	at.Path, at.Earlier = file.path, file.earlier
	claim.Partition, claim.Record = file.partition, checkpoint.Record{Position: at.Inner}
	claim.Reject = func(ctx context.Context, bad connectors.BadRecord) error {
		bad.Ordinal += at.First
		return r.claim.Reject(ctx, bad)
	}

	next, err := r.source.openNow(ctx, claim)
	if err != nil {
		return adviseOnJoined(err)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isClosed {
		return errors.Join(os.ErrClosed, next.Close())
	}

	_ = r.current.Close() // it has only read
	r.current, r.file = next, at

	return nil
}

// Read implements connectors.Reader.
func (r *joinedReader) Read(ctx context.Context) (*message.Batch, error) {
	for {
		batch, err := r.current.Read(ctx)
		switch {
		case err == nil && batch.Read > 0:
			r.noteColumns(batch)
			r.renumber(batch)

			return batch, nil
		case err == nil:
			batch.Release()
		case !errors.Is(err, connectors.ErrEndOfInput) || r.file.Index == len(r.files)-1:
			return nil, adviseOnJoined(err)
		default:
			first, _ := r.end.Number()
			if err := r.openFile(ctx, joinedPosition{Index: r.file.Index + 1, First: first}); err != nil {
				return nil, err
			}
		}
	}
}

// adviseOnJoined replaces the advice at a gap, since one of the files has no partition of its own.
func adviseOnJoined(err error) error {
	if !errors.Is(err, connectors.ErrGap) {
		return err
	}

	return remedy.Advice(remedy.JoinedFilesChanged).Attach(err)
}

// renumber turns the positions and numbers of a file into those of the partition.
func (r *joinedReader) renumber(batch *message.Batch) {
	batch.From, batch.End = r.end, r.file.at(batch.End)
	batch.Positions = &joinedPositioner{r.file, batch.Positions}
	r.end = batch.End

	for i := range batch.Len() {
		batch.Msg(i).Ordinal += r.file.First
	}
}

// noteColumns tells the user of a file with other columns than the one before. Its header may be misspelled or missing.
func (r *joinedReader) noteColumns(batch *message.Batch) {
	if r.columnsPath == r.file.Path || batch.Len() == 0 || !r.source.Config.IsCSV() && !r.source.Config.IsTyped() {
		return
	}

	var columns []string
	members, _ := jsontext.NewMembers(batch.Payload(0))
	for members.Next() {
		columns = append(columns, string(members.Name))
	}

	if slices.Sort(columns); r.columns != nil && !slices.Equal(columns, r.columns) {
		r.claim.Log.Warn(r.file.Path+" has other columns than "+r.columnsPath+", and they are matched by name", logging.Surprise)
	}

	r.columns, r.columnsPath = columns, r.file.Path
}

// Settle has nothing to do, since files that are deleted aren't joined.
func (r *joinedReader) Settle(context.Context, message.Position) error { return nil }

// Lag is unknown.
func (r *joinedReader) Lag() int64 { return -1 }

// Close implements connectors.Reader.
func (r *joinedReader) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isClosed = true

	return r.current.Close()
}
