package listen

import (
	"errors"
	"fmt"
	"io"

	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/message"
)

// FreeBytes is the largest body that doesn't count against the memory budget. The connection has
// buffers of the same size.
const FreeBytes = 4 << 10

var (
	// ErrTooLarge means that a body exceeds the limit.
	ErrTooLarge = errors.New("the body is too large")
	// ErrBusy means that the memory budget has no room for a body now.
	ErrBusy = errors.New("too many large bodies at once")
)

// BodyReader reads bodies of unknown length within the memory budget.
type BodyReader struct {
	Budget *message.Budget
	Limit  int64
}

// Explain adds the limit to ErrTooLarge and ErrBusy. setting names the limit in the configuration.
func (b BodyReader) Explain(err error, setting string) error {
	switch {
	case errors.Is(err, ErrTooLarge):
		return fmt.Errorf("%w: the limit is %s (%s)", err, limit.Size(b.Limit), setting)
	case errors.Is(err, ErrBusy):
		return fmt.Errorf("%w: all messages share %s (--memory), try again", err, limit.Size(b.Budget.Size()))
	}

	return err
}

// Read appends a body to dst. The lease covers what it takes, and must be released even after an
// error. A client that sends slowly holds only as much memory as it has sent.
func (b BodyReader) Read(dst []byte, in io.Reader, lease *message.Lease) ([]byte, error) {
	start, paid := len(dst), FreeBytes
	for {
		if len(dst) == cap(dst) {
			size := max(2*(len(dst)-start), 512)
			for size > paid {
				if !b.extend(lease, int64(paid)) {
					return dst, ErrBusy
				}

				paid *= 2
			}

			grown := make([]byte, len(dst), start+size)
			copy(grown, dst)
			dst = grown
		}

		n, err := in.Read(dst[len(dst):cap(dst)])
		dst = dst[:len(dst)+n]
		switch {
		case int64(len(dst)-start) > b.Limit:
			return dst, ErrTooLarge
		case err == io.EOF:
			return dst, nil
		case err != nil:
			return dst, err
		}
	}
}

// extend adds n bytes to a lease. If other routes have filled the budget, only a holder who has nothing gets much
// of it. So the second attempt returns the lease first. If that fails too, the caller drops the body.
func (b BodyReader) extend(lease *message.Lease, n int64) bool {
	if lease.Bytes()+n > b.Budget.Size() {
		return false // any client may send a body, so none may exceed the budget
	}

	more, ok := b.Budget.TryAcquire(n)
	if !ok {
		n += lease.Bytes()
		lease.Release()
		more, ok = b.Budget.TryAcquire(n)
	}

	lease.Join(more)

	return ok
}
