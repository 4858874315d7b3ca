// Package blob is the contract between the endpoint object_store and its stores.
package blob

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/internal/dial/watchdog"
)

// Store is a bucket, a container or a folder. Keys include the prefix of its URL. An object appears with
// its whole content or not at all. A Store is safe for concurrent use.
type Store interface {
	io.Closer
	// String returns the address, without secrets.
	String() string
	// List returns a page of a listing. Any page may be empty.
	List(ctx context.Context, query Query) (Page, error)
	// Stat returns the attributes of an object, or fs.ErrNotExist.
	Stat(ctx context.Context, key string) (Attributes, error)
	// Get returns some bytes of the listed version of an object, or ErrChanged. If o has only a key,
	// any version will do.
	Get(ctx context.Context, o Object, span Range) (io.ReadCloser, error)
	// Put creates or replaces an object, durably.
	Put(ctx context.Context, u Upload) error
	// Delete removes an object. The credentials may lack that right, so nothing depends on its success.
	Delete(ctx context.Context, key string) error
	// Probe tests conditional writes.
	Probe(ctx context.Context) error
	// Explain tells what an error of another method means.
	Explain(err error) Failure
}

// Aborter is a Store that keeps unfinished uploads until somebody aborts them.
type Aborter interface {
	// AbortUploads aborts the unfinished uploads of an object of that size. It calls gate first.
	AbortUploads(ctx context.Context, key string, size int64, gate func() error) error
}

const (
	// PageSize is the most that all stores list with one request.
	PageSize = 1000
	// CallTimeout bounds a request without much content.
	CallTimeout = 30 * time.Second
)

var (
	// ErrChanged means that an object was deleted or replaced after it was listed.
	ErrChanged = errors.New("the object is not the one that was listed")
	// ErrNoMetadata is the result of a probe if conditional writes work, but objects lose their metadata.
	ErrNoMetadata = errors.New("the store keeps no metadata")
	// ErrNoRanges means that a store has answered with other bytes than those of the Range.
	ErrNoRanges = errors.New("the store ignores the range of a request")
)

// Object is an entry of a listing.
type Object struct {
	Key      string
	ETag     string // or whatever else names a version in the store
	Size     int64
	Modified int64 // in seconds by the clock of the store; at least 1
	// Generation selects the version in a store that doesn't go by ETag.
	Generation string
	// SlashFirst means that the store sorts a slash before all other characters.
	SlashFirst bool
}

// IsAfter reports whether a store that lists in order has o after key.
func (o Object) IsAfter(key string) bool {
	if o.SlashFirst {
		return strings.ReplaceAll(o.Key, "/", "\x00") > strings.ReplaceAll(key, "/", "\x00")
	}

	return o.Key > key
}

// IsListed reports whether o names a version, and not only a key.
func (o Object) IsListed() bool { return o.Modified != 0 }

// Version changes with the content.
func (o Object) Version() string {
	if o.ETag == "" {
		return fmt.Sprintf("%d@%d", o.Size, o.Modified)
	}

	return strings.Trim(o.ETag, `"`)
}

// ID changes each time the object is written. Positions store it.
func (o Object) ID() uint64 {
	return xxh3.HashStringSeed(o.Key, xxh3.HashStringSeed(o.Version(), uint64(o.Modified)))
}

// Attributes describe a stored object.
type Attributes struct {
	Size     int64
	ETag     string
	Metadata map[string]string
}

// Query asks for the keys that begin with Prefix.
type Query struct {
	Prefix string
	// Shallow lists folders instead of their content.
	Shallow bool
	// Token is "" or the Next of a page.
	Token string
	Limit int32
}

// Page is a part of a listing.
type Page struct {
	Objects []Object
	Folders []string  // keys that end with a slash
	Next    string    // continues the listing; "" on the last page
	Now     time.Time // by the clock of the store
	// IsMissing means that the directory of the prefix doesn't exist. A bucket has no directories.
	IsMissing bool
}

// Range is a part of an object. Length 0 means the rest.
type Range struct{ Offset, Length int64 }

// Header returns the value of the HTTP header Range, or "" for the whole object.
func (r Range) Header() string {
	switch {
	case r.Length > 0:
		return fmt.Sprintf("bytes=%d-%d", r.Offset, r.Offset+r.Length-1)
	case r.Offset > 0:
		return fmt.Sprintf("bytes=%d-", r.Offset)
	}

	return ""
}

// IsAnsweredBy reports whether an answer with this Content-Range begins at the right byte.
func (r Range) IsAnsweredBy(contentRange string) bool {
	return r.Offset == 0 || strings.HasPrefix(contentRange, fmt.Sprintf("bytes %d-", r.Offset))
}

// Upload is an object to create.
type Upload struct {
	Key     string
	Content *io.SectionReader
	// Metadata has names of lower-case letters and hyphens, and values in ASCII.
	Metadata map[string]string
	// OnlyIfAbsent makes an existing object fs.ErrExist. A repeated request whose first answer was lost also
	// finds the object, so the caller must check whose it is.
	OnlyIfAbsent bool
	// Gate is checked before each request that writes, unless it is nil.
	Gate func() error
}

// Bytes returns the Content of an upload from memory.
func Bytes(content []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(content), 0, int64(len(content)))
}

// Failure describes an error of a store. The zero value is an outage.
type Failure struct {
	Kind Kind
	// Remedy tells an operator what to do. ReadRemedy replaces it for inputs, unless it is empty.
	Remedy, ReadRemedy string
	// RetryAfter is the value of that HTTP header.
	RetryAfter string
}

// Kind is a class of failures.
type Kind int

const (
	// Outage is trouble that may pass.
	Outage Kind = iota
	// Denied means that the credentials lack a right.
	Denied
	// Unsupported means that the store doesn't know a kind of request.
	Unsupported
	// TooLarge means that the store or a proxy refuses the size of a request.
	TooLarge
	// Unsafe means that the store has failed the probe.
	Unsafe
	// Unusable means that waiting won't help: the route or the store must change.
	Unusable
	// Interrupted is an outage in which the store has hung up during a request, on us or on a proxy.
	Interrupted
)

// IsHangUp reports whether a request got no answer because its connection broke. That isn't so if the store
// is silent or can't be reached.
func IsHangUp(unanswered error) bool {
	if failed, ok := errors.AsType[*net.OpError](unanswered); ok && failed.Op == "dial" {
		return false
	}

	return !errors.As(unanswered, new(watchdog.SilenceError))
}
