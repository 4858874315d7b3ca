package blob

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/internal/access"
)

// Location is what a URL names.
type Location struct {
	// Root comes before a key in its URL, such as "s3://bucket/". All spellings of a URL have the same one.
	Root string
	// Server tells stores with the same Root apart. It is empty if the URL names none.
	Server string
	// Prefix has no slash at either end.
	Prefix string
	// IsFolder means that the path of the URL ends with a slash.
	IsFolder bool
	// Open returns the store. It sends no request, except to obtain the machine's own credentials.
	Open func(ctx context.Context, options Options) (Store, error)
}

// Options are the settings of a store that its URL doesn't have.
type Options struct {
	Rules *access.Rules
	// Silence is how long a request may make no progress. The default is 30 s.
	Silence time.Duration
}

// Folder returns the beginning of the keys under the prefix.
func (l Location) Folder() string {
	if l.Prefix == "" {
		return ""
	}

	return l.Prefix + "/"
}
