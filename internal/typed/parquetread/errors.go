package parquetread

import (
	"errors"
	"fmt"
	"io"
)

var (
	// ErrMemoryLimit says that a file needs more than Options.MaxMemory.
	ErrMemoryLimit = errors.New("the Parquet file needs too much memory")
	// ErrRecordTooLarge says that a record has more than Options.MaxRecordBytes.
	ErrRecordTooLarge = errors.New("the record is too large")

	errEncrypted = errors.New("the Parquet file is encrypted, which is not supported (write it without Parquet's own encryption)")
	errPanic     = errors.New("the Parquet file can't be decoded")
)

// failure carries a final error from a decoder up to Open or Next as a panic, as in encoding/gob. Almost
// every byte can be wrong, and no caller in between could do anything about it.
type failure struct{ err error }

func fail(err error) { panic(failure{err}) }

func failDamaged(format string, args ...any) {
	fail(fmt.Errorf("the Parquet file is damaged: %s (copy or write it again)", fmt.Sprintf(format, args...)))
}

// errorOf returns the error for a recovered panic, which may also come from a library.
func errorOf(cause any) error {
	if known, ok := cause.(failure); ok {
		return known.err
	}

	return fmt.Errorf("%w: %v", errPanic, cause)
}

// readError wraps an error of ReadAt, but never matches io.EOF. A broken connection wraps io.EOF, and
// must not look like the end of the records.
type readError struct{ err error }

func (e readError) Error() string { return e.err.Error() }
func (e readError) Is(target error) bool {
	return target != io.EOF && errors.Is(e.err, target)
}
func (e readError) As(target any) bool { return errors.As(e.err, target) }
