package parts

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"sync"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/compress"
)

var _ connectors.PartRevoker = (*writer)(nil)

// emptyParts returns a part without records for each codec. It blocks a name, and is shorter than any other
// part. Without compression, and with encryption, it has no bytes.
var emptyParts = sync.OnceValues(func() (map[Codec][]byte, error) {
	parts := map[Codec][]byte{}
	for _, compression := range []Codec{compress.Gzip, compress.Zstd, compress.LZ4} {
		packer, err := compress.NewPacker(compression)
		if err != nil {
			return nil, err
		}

		var empty bytes.Buffer
		err = packer.EndMember(&empty)
		packer.Close()
		if err != nil {
			return nil, err
		}

		parts[compression] = empty.Bytes()
	}

	return parts, nil
})

// mayMeetEmptyParts reports whether a name of this writer may get blocked. In date folders, a shared writer
// that began before the manifest existed has the names of the owner.
func (w *inventory) mayMeetEmptyParts() bool { return w.comparesParts() || w.options.DateLayout != "" }

// emptyPart returns what blocks a name. Its extension decides, since the settings may have changed.
func (w *inventory) emptyPart(name string) []byte { return w.empty[compress.OfPath(name)] }

func (w *inventory) isEmptyPart(name string, size int64) bool {
	return size <= int64(len(w.emptyPart(name)))
}

// runID returns the id of the promises of a run. A run promises each name once.
func runID(claim connectors.Claim) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\n%s\n%d\n%s", claim.Identity(), claim.Leg, claim.Epoch, claim.Run))
	return hex.EncodeToString(sum[:6])
}

// Resolve implements connectors.PartRevoker.
func (w *writer) Resolve(ctx context.Context, in checkpoint.Intent) (connectors.PromiseState, error) {
	return w.resolve(ctx, in, w.inspect)
}

type inspector func(context.Context, checkpoint.Intent) (connectors.PromiseState, error)

func (w *inventory) resolve(ctx context.Context, in checkpoint.Intent, inspect inspector) (connectors.PromiseState, error) {
	state, err := inspect(ctx, in)
	if err != nil || state != connectors.PromiseOpen || !w.isChanging && !w.options.Unconditional {
		return state, err
	}

	if w.options.Unconditional {
		return connectors.PromiseRevoked, nil // an empty part might replace the real one
	}

	if _, err := w.Revoke(ctx, in); err != nil {
		return state, err
	}

	// The former owner may have been faster.
	if state, err = inspect(ctx, in); err == nil && state == connectors.PromiseOpen {
		err = w.wrapError("block part "+in.Name, errors.New("it was deleted at once"))
	}

	return state, err
}

// Revoke implements connectors.PartRevoker. It creates an empty part under the promised name. The place lets
// only one creation win, so either the records are in that part, or they never will be.
func (w *inventory) Revoke(ctx context.Context, in checkpoint.Intent) (bool, error) {
	if !w.comparesParts() {
		return false, nil
	}

	if err := w.claim.Gate(); err != nil {
		return false, err
	}

	if err := w.index.announce(ctx, in.Name); err != nil {
		return false, w.wrapError("block part "+in.Name, err)
	}

	hook.At("part.before-block")
	if err := w.place.Create(ctx, in.Name, w.emptyPart(in.Name)); err != nil {
		return false, w.wrapError("block part "+in.Name, err)
	}

	hook.At("part.blocked")
	return true, nil
}

// inspect finds out what has the name of a promised part.
func (w *inventory) inspect(ctx context.Context, in checkpoint.Intent) (connectors.PromiseState, error) {
	if err := w.checkName(in.Name); err != nil {
		return connectors.PromiseOpen, err
	}

	size, label, err := w.labels.Stat(ctx, in.Name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return connectors.PromiseOpen, nil
	case err != nil:
		return connectors.PromiseOpen, w.wrapError("look for part "+in.Name, err)
	case w.isPromised(in, size, label):
		return connectors.PromiseKept, nil
	}

	return connectors.PromiseRevoked, nil
}

// isPromised reports whether the part that has the name of a promise was created for it. A client repeats a request
// whose answer was lost, and is then told that the name is taken. Only the id shows that it was its own request.
func (w *inventory) isPromised(in checkpoint.Intent, size int64, label Label) bool {
	switch {
	case label.ID != "":
		return label.ID == in.ID
	case !w.mayMeetEmptyParts():
		return true // a range has only one content
	case w.isEmptyPart(in.Name, size):
		return in.Records == 0
	}

	// The label is lost or hidden. That is safe if nobody else can have chosen the name.
	return !w.options.Shared || w.options.Unconditional
}
