package parts

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/flow/partcount"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/security/crypt"
)

// parallelParts is how many parts of a set are created or looked for at the same time.
const parallelParts = 8

// partSource writes part k of a set as it is stored. It is called for one part after the other.
type partSource func(to io.Writer, k int) error

// partCreator gives a spool the name of a part.
type partCreator func(ctx context.Context, spool *os.File, name string) error

// Publish implements connectors.PartWriter. It creates the receipt, and then the parts.
func (w *setWriter) Publish(ctx context.Context, in checkpoint.Intent) error {
	hook.At("part.before-publish")
	sealed, ok := w.sealed.Load(in.Name)
	if !ok {
		return w.requireFinished(ctx, in, w.Exists)
	}

	set := sealed.(*partSet)
	if err := w.publishSet(ctx, in, set); err != nil {
		return w.wrapError("publish the parts of "+in.Name, err)
	}

	w.sealed.CompareAndDelete(in.Name, set)
	removeFile(set.scratch.file)
	w.deletePreviousReceipt(ctx, in)
	return nil
}

func (w *setWriter) publishSet(ctx context.Context, in checkpoint.Intent, set *partSet) error {
	packer, err := crypt.NewPacker(w.options.Keys, w.options.Codec, w.options.Layout)
	if err != nil {
		return err
	}

	if packer != nil {
		defer packer.Close()
	}

	own, source := set.receipt, set.packedParts(packer)
	if w.options.Unconditional {
		return w.createParts(ctx, own.Parts, source, w.createFile) // a receipt that can be replaced decides nothing
	}

	if err := w.index.announce(ctx, in.Name); err != nil {
		return err
	}

	spool, err := w.newSpool()
	if err != nil {
		return err
	}
	defer removeFile(spool)

	own.ID, own.HasCopies = in.ID, w.isUnrepeatable
	if err := writeReceipt(spool, own, source); err != nil {
		return err
	}

	err = w.createFile(ctx, spool, in.Name)
	hook.At("part.receipt-created")
	switch {
	case errors.Is(err, fs.ErrExist):
		return w.followReceipt(ctx, in, own, source)
	case err != nil:
		return err
	case own.HasCopies:
		return w.unpack(ctx, in.Name, own, io.NewSectionReader(spool, int64(len(own.line())), math.MaxInt64), w.createFile)
	}

	return w.createParts(ctx, own.Parts, source, w.createFile)
}

// followReceipt creates the parts of the receipt that an earlier run, or a repeated request, has created.
func (w *setWriter) followReceipt(ctx context.Context, in checkpoint.Intent, own *receipt, source partSource) error {
	stored, err := w.readReceipt(ctx, in.Name)
	switch {
	case err != nil:
		return err
	case stored.ID != in.ID:
		return errNameTaken
	case stored.HasCopies || stored.IsComplete:
		return w.unpackStored(ctx, in.Name)
	case stored.Digest != own.Digest || len(stored.Parts) != len(own.Parts):
		return errors.New("the receipt lists other records (restore the input and the route as they were)")
	}

	// Without the key of the promise, the digest proves nothing.
	for _, name := range stored.Parts {
		if err := w.checkEncryption(name); err != nil {
			return err
		}
	}

	return w.createParts(ctx, stored.Parts, source, w.createMissing)
}

// packedParts compresses and encrypts the parts of a sealed set. packer may be nil.
func (s *partSet) packedParts(packer crypt.Packer) partSource {
	buffer := make([]byte, writeBytes)
	return func(to io.Writer, k int) error {
		if packer == nil {
			return s.parts[k].content.copyTo(to, buffer)
		}

		pack := func(block []byte) (int, error) { return len(block), packer.Add(to, block) }
		if err := s.parts[k].content.copyTo(writerFunc(pack), buffer); err != nil {
			return err
		}

		return packer.EndMember(to)
	}
}

func writeReceipt(file *os.File, own *receipt, source partSource) error {
	out := &spool{file: file}
	if _, err := out.Write(own.line()); err != nil || !own.HasCopies {
		return err
	}

	var size [8]byte
	for k := range own.Parts {
		sizeAt := out.stored
		if _, err := out.Write(size[:]); err != nil {
			return err
		}

		start := out.stored
		if err := source(out, k); err != nil {
			return err
		}

		binary.BigEndian.PutUint64(size[:], uint64(out.stored-start))
		if _, err := file.WriteAt(size[:], sizeAt); err != nil {
			return err
		}
	}

	return nil
}

// unpack creates the parts from their copies, and then removes those from the receipt. The receipt itself
// must stay for now, or a former owner could create one with other parts.
func (w *setWriter) unpack(ctx context.Context, name string, stored *receipt, copies io.Reader, create partCreator) error {
	nextCopy := func(to io.Writer, _ int) error {
		var size int64
		if err := binary.Read(copies, binary.BigEndian, &size); err != nil {
			return err
		}

		if size <= 0 {
			return errors.New("its copy in the receipt is damaged")
		}

		_, err := io.CopyN(to, copies, size)
		return err
	}
	if err := w.createParts(ctx, stored.Parts, nextCopy, create); err != nil {
		return err
	}

	trimmed := *stored
	trimmed.HasCopies, trimmed.IsComplete = false, true
	err := w.place.Replace(ctx, name, trimmed.line())
	if err != nil && ctx.Err() == nil && w.claim.Log != nil {
		w.claim.Log.Warn("a receipt keeps copies of its parts, which costs storage (allow replacing objects under "+receiptFolder+")", "receipt", name, "error", err, logging.Surprise)
	}

	return ctx.Err()
}

func (w *setWriter) unpackStored(ctx context.Context, name string) error {
	file, err := w.tree.Open(ctx, name)
	if err != nil {
		return err
	}
	defer file.Close()

	content := bufio.NewReader(file)
	stored, err := decodeReceipt(name, content)
	if err != nil || !stored.HasCopies {
		return err
	}

	return w.unpack(ctx, name, stored, content, w.createMissing)
}

// createParts creates the parts that don't exist yet.
func (w *setWriter) createParts(ctx context.Context, names []string, source partSource, create partCreator) error {
	group, creating := panics.WithContext(ctx)
	group.SetLimit(parallelParts)
	for k := 0; k < len(names) && creating.Err() == nil; k++ {
		spool, err := w.newSpool()
		if err != nil {
			return cmp.Or(group.Wait(), err)
		}

		if err := source(spool, k); err != nil {
			removeFile(spool)
			return cmp.Or(group.Wait(), fmt.Errorf("%s: %w", names[k], err))
		}

		group.Go(func() error {
			defer removeFile(spool)

			err := create(creating, spool, names[k])
			if errors.Is(err, fs.ErrExist) {
				_, err = w.place.Size(creating, names[k]) // its creator may have died before the name was durable
			}

			if err != nil {
				return fmt.Errorf("%s: %w", names[k], err)
			}

			hook.At("part.set-grown")
			return nil
		})
	}

	return cmp.Or(group.Wait(), ctx.Err())
}

func (w *setWriter) createFile(ctx context.Context, spool *os.File, name string) error {
	if err := cmp.Or(w.place.Complete(spool), ctx.Err(), w.claim.Gate()); err != nil {
		return err
	}

	info, err := spool.Stat()
	if err != nil {
		return err
	}

	if err = w.place.Publish(ctx, spool, name); err == nil && !isReceipt(name) {
		partcount.Of(w.options.Scope).Add(w.claim.Route, info.Size())
	}

	return err
}

// createMissing is createFile for a set that another run has begun. Uploading its parts again might take
// all the time that a write has, in each run.
func (w *setWriter) createMissing(ctx context.Context, spool *os.File, name string) error {
	if _, err := w.place.Size(ctx, name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	if place, ok := w.place.(UploadAborter); ok {
		info, err := spool.Stat()
		if err != nil {
			return err
		}

		if err := place.AbortUploads(ctx, name, info.Size()); err != nil {
			return err
		}
	}

	return w.createFile(ctx, spool, name)
}
