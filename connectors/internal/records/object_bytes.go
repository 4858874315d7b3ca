package records

import (
	"errors"
	"io"
	"io/fs"
	"sync"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// objectWindow is how far a reader can go back or skip without another request. Readers go back to the
// end of their last batch, which is less than a block.
const objectWindow = 2 * disk.BlockBytes

// errDownload is what decoders see of a failed download. The cause could be io.ErrUnexpectedEOF, which
// they would take for the end of the data.
var errDownload = errors.New("the download has failed")

// objectBytes is the File of an object. It serves reads from one download for as long as they
// are nearly in order. The first failure is final.
type objectBytes struct {
	object Object
	life   wait.Lifetime
	failed atomic.Pointer[error]

	mu       sync.Mutex
	body     io.ReadCloser // continues after window; nil if there is no download
	openedAt int64         // where body began
	window   []byte        // the bytes that were downloaded last
	offset   int64         // of window
	others   []*objectBytes
}

// newDownload returns an independent reader of the same object. It is closed with o.
func (o *objectBytes) newDownload() *objectBytes {
	o.mu.Lock()
	defer o.mu.Unlock()

	other := &objectBytes{object: o.object, life: o.life}
	o.others = append(o.others, other)
	return other
}

// ReadAt implements io.ReaderAt.
func (o *objectBytes) ReadAt(p []byte, offset int64) (n int, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()

	for n < len(p) {
		at := offset + int64(n)
		switch {
		case at >= o.object.Size:
			return n, io.EOF
		case o.failure() != nil:
			return n, errDownload
		case at < o.offset || at > o.windowEnd()+objectWindow:
			o.endDownload()
			o.window, o.offset = o.window[:0], at
		case at < o.windowEnd():
			n += copy(p[n:], o.window[at-o.offset:])
		default:
			if err := o.extendWindow(); err != nil {
				o.failed.Store(&err)
			}
		}
	}

	return n, nil
}

func (o *objectBytes) windowEnd() int64 { return o.offset + int64(len(o.window)) }

// extendWindow downloads some more bytes. If the download breaks after it has made progress, the next
// call starts another one: servers close a connection that waits for a slow output.
func (o *objectBytes) extendWindow() error {
	if o.body == nil {
		body, err := o.object.Open(o.life, o.windowEnd())
		if err != nil {
			return err
		}

		o.body, o.openedAt = body, o.windowEnd()
	}

	if o.window == nil {
		o.window = make([]byte, 0, min(2*objectWindow, o.object.Size))
	}

	if len(o.window) == cap(o.window) {
		dropped := len(o.window) / 2
		o.window, o.offset = o.window[:copy(o.window, o.window[dropped:])], o.offset+int64(dropped)
	}

	n, err := o.body.Read(o.window[len(o.window):cap(o.window)])
	o.window = o.window[:len(o.window)+n]
	if err == nil {
		return nil
	}

	o.endDownload()
	if o.windowEnd() > o.openedAt {
		return nil
	}

	return err
}

func (o *objectBytes) endDownload() {
	if o.body != nil {
		_ = o.body.Close() // nothing is written
		o.body = nil
	}
}

// failure returns why the object cannot be downloaded, or nil.
func (o *objectBytes) failure() error {
	if err := o.failed.Load(); err != nil {
		return *err
	}

	return nil
}

// Close implements io.Closer.
func (o *objectBytes) Close() error {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.endDownload()
	for _, other := range o.others {
		_ = other.Close()
	}

	return nil
}

func (o *objectBytes) Name() string { return o.object.Name }

func (o *objectBytes) Stat() (fs.FileInfo, error) { return objectInfo{size: o.object.Size}, nil }

// objectInfo has only a size. Nothing else is asked of an object.
type objectInfo struct {
	fs.FileInfo
	size int64
}

func (i objectInfo) Size() int64 { return i.size }
