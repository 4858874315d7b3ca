package parts

import (
	"bufio"
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/panics"
)

var (
	_ connectors.PartRevoker = (*setWriter)(nil)
	_ connectors.PartMatcher = (*setWriter)(nil)
)

// Exists implements connectors.PartWriter.
func (w *setWriter) Exists(ctx context.Context, in checkpoint.Intent) (bool, error) {
	state, err := w.inspectSet(ctx, in)
	return state == connectors.PromiseKept, err
}

// Resolve implements connectors.PartRevoker.
func (w *setWriter) Resolve(ctx context.Context, in checkpoint.Intent) (connectors.PromiseState, error) {
	return w.resolve(ctx, in, w.inspectSet)
}

// Revoke implements connectors.PartRevoker. It is too late if the receipt exists, since readers may have
// seen some of its parts.
func (w *setWriter) Revoke(ctx context.Context, in checkpoint.Intent) (bool, error) {
	if ok, err := w.inventory.Revoke(ctx, in); !ok || err != nil {
		return false, err
	}

	state, err := w.inspectSet(ctx, in)
	return state != connectors.PromiseOpen, err
}

// inspectSet finds out what has become of a promise. If its receipt has copies, it creates the parts.
func (w *setWriter) inspectSet(ctx context.Context, in checkpoint.Intent) (connectors.PromiseState, error) {
	switch {
	case !isReceipt(in.Name):
		return w.inspect(ctx, in)
	case w.options.Unconditional:
		return connectors.PromiseOpen, nil
	}

	stored, err := w.readReceipt(ctx, in.Name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return connectors.PromiseOpen, nil
	case err != nil:
		return connectors.PromiseOpen, w.wrapError("read "+in.Name, err)
	case stored.ID != in.ID:
		return connectors.PromiseRevoked, nil
	}

	if isWhole, err := w.finishSet(ctx, in.Name, stored); err != nil || !isWhole {
		return connectors.PromiseOpen, err
	}

	return connectors.PromiseKept, nil
}

// finishSet creates the missing parts of a receipt with copies. isWhole is false if parts are still missing.
func (w *setWriter) finishSet(ctx context.Context, name string, stored *receipt) (isWhole bool, err error) {
	if !stored.HasCopies && !stored.IsComplete {
		return w.allExist(ctx, stored.Parts)
	}

	if err := w.unpackStored(ctx, name); err != nil {
		return false, w.wrapError("publish the parts of "+name, err)
	}

	return true, nil
}

func (w *setWriter) readReceipt(ctx context.Context, name string) (*receipt, error) {
	// On a disk, Size makes the name durable. Its creator may have died before that.
	if _, err := w.place.Size(ctx, name); err != nil {
		return nil, err
	}

	file, err := w.tree.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	return decodeReceipt(name, bufio.NewReader(file))
}

func (w *setWriter) allExist(ctx context.Context, names []string) (bool, error) {
	group, ctx := panics.WithContext(ctx)
	group.SetLimit(parallelParts)
	for _, name := range names {
		group.Go(func() error {
			_, err := w.place.Size(ctx, name)
			return err
		})
	}

	err := group.Wait()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, w.wrapError("look for parts", err)
	}

	return err == nil, nil
}

// Repeats implements connectors.PartMatcher. A set that has lost parts doesn't count. It is written again
// under the same names, which restores only those parts.
func (w *setWriter) Repeats(ctx context.Context, earlier connectors.Range) (bool, error) {
	for _, name := range w.earlier.names[earlier] {
		stored, err := w.readReceipt(ctx, name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return false, w.wrapError("read "+name, err)
		}

		hasOtherExtension := slices.ContainsFunc(stored.Parts, func(part string) bool { return !strings.HasSuffix(part, "."+w.options.Extension()) })
		if !w.hasContent(stored.Content) || hasOtherExtension {
			continue
		}

		if isWhole, err := w.allExist(ctx, stored.Parts); err != nil {
			return false, err
		} else if isWhole {
			return true, w.skipSet(name)
		}

		w.twin = stored
	}

	w.earlier.hasDiffered = w.twin == nil
	return false, nil
}

// skipSet keeps the schema of a set that isn't written, so that the following ones match their earlier ones too.
func (w *setWriter) skipSet(name string) error {
	w.staging.Lock()
	defer w.staging.Unlock()

	w.noteRepeat(name)
	return w.endSet()
}

// finishAdoptedSet looks at the last set of a former route, which may have ended between its parts.
func (w *setWriter) finishAdoptedSet(ctx context.Context) error {
	name := w.lastCovered
	if name == "" {
		return nil
	}

	stored, err := w.readReceipt(ctx, name)
	if err != nil {
		return w.wrapError("read "+name, err)
	}

	if isWhole, err := w.finishSet(ctx, name, stored); err != nil || isWhole {
		return err
	}

	_, span, _ := parsePart(path.Base(name))
	w.unfinished = &span
	w.noteEarlier(name, span, true)
	return nil
}

// Covered implements connectors.PartWriter.
func (w *setWriter) Covered() []connectors.Range {
	var covered []connectors.Range
	for _, span := range w.inventory.Covered() {
		if w.unfinished != nil && span.Last == w.unfinished.Last {
			span.Last = w.unfinished.First - 1
		}

		if span.First <= span.Last {
			covered = append(covered, span)
		}
	}

	return covered
}
