package relay

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

func FuzzRowsArriveAsTheyWereWritten(f *testing.F) {
	f.Add([]byte("a,,\x00"), false)
	f.Add(bytes.Repeat([]byte{0x80}, 127), true)
	f.Fuzz(func(t *testing.T, text []byte, isLarge bool) {
		want := []db.Row{append(bytes.Split(append(text, ','), []byte(",")), nil), {nil}, {{}}}
		if isLarge {
			want[1] = db.Row{make([]byte, maxInMemory)}
		}

		count := 0
		err := Each(t.Context(), func(row db.Row) error {
			if count++; !reflect.DeepEqual(row, want[count-1]) {
				t.Errorf("row %d is %.40q", count, row)
			}

			return nil
		}, func(ctx context.Context, queue *Queue) error {
			err := queue.WriteRow(want[1])
			queue.Discard()
			return errors.Join(err, queue.WriteRow(want[0]), queue.WriteRow(want[1]), queue.WriteRow(want[2]), queue.Flush(ctx))
		})
		if err != nil || count != len(want) {
			t.Errorf("got %d rows and %v", count, err)
		}
	})
}

func TestAProducerGetsOnlySoFarAhead(t *testing.T) {
	for _, c := range []struct {
		readsAhead bool
		folder     string
		min, max   int32
	}{{false, "", 1, 1}, {true, "", maxAhead + 1, maxAhead + 1}, {true, "missing", 1, 2}} {
		dir := t.TempDir()
		t.Setenv("TMPDIR", filepath.Join(dir, c.folder))
		synctest.Test(t, func(t *testing.T) {
			var flushed atomic.Int32
			taken := 0
			err := Each(t.Context(), func(row db.Row) error {
				if taken == 0 {
					synctest.Wait()
					if files, _ := os.ReadDir(dir); len(files) > 0 || flushed.Load() < c.min || flushed.Load() > c.max {
						t.Errorf("%+v: %d chunks are flushed, and the files are %v", c, flushed.Load(), files)
					}
				}

				if int(row[0][0]) == taken {
					taken++
				}

				return nil
			}, func(ctx context.Context, queue *Queue) (err error) {
				for queue.ReadsAhead = c.readsAhead; err == nil && flushed.Load() < 200; flushed.Add(1) {
					err = errors.Join(queue.WriteRow(db.Row{{byte(flushed.Load())}}), queue.Flush(ctx))
				}

				return err
			})
			if err != nil || taken != 200 {
				t.Errorf("%+v: got %d chunks in order, and %v", c, taken, err)
			}
		})
	}
}

func TestAFailedConsumerEndsTheProducer(t *testing.T) {
	err := Each(t.Context(), func(db.Row) error { return io.ErrShortWrite }, func(ctx context.Context, queue *Queue) (err error) {
		for err == nil {
			err = errors.Join(queue.WriteRow(db.Row{nil}), queue.Flush(ctx))
		}

		return err
	})
	if !errors.Is(err, io.ErrShortWrite) {
		t.Errorf("got %v", err)
	}
}

func TestReadersShareAThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, began, done := WithThrottle(t.Context(), NewThrottle(1000)), time.Now(), make(chan error)
		for range 2 {
			go func() {
				done <- Copy(ctx, io.Discard, func(ctx context.Context, queue *Queue) error {
					_, err := queue.Write(make([]byte, 5500))
					return errors.Join(err, queue.Flush(ctx))
				})
			}()
		}

		if err := errors.Join(<-done, <-done); err != nil || time.Since(began) != 10*time.Second {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

// Hazard: the copy looks complete, because its producer has ended.
func TestAPanicOfTheProducerFailsTheCopy(t *testing.T) {
	err := Each(t.Context(), func(db.Row) error { return nil }, func(context.Context, *Queue) error { panic("a bug of the driver") })
	if !errors.Is(err, fault.ErrPanic) {
		t.Errorf("got %v", err)
	}
}
