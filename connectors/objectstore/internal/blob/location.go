package blob

import (
	"context"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/security/access"
)

// Location is what a URL names.
type Location struct {
	// Root comes before a key in its URL, such as "s3://bucket/". All spellings of a URL have the same one.
	Root string
	// Server and Account tell stores with the same Root apart. They are empty if the URL names none.
	Server, Account string
	// Prefix has no slash at either end.
	Prefix string
	// IsFolder means that the path of the URL ends with a slash.
	IsFolder bool
	// IsLocal means that keys are paths on the disk of a node, without their first slash.
	IsLocal bool
	// HashesContent means that an object has its former version again if it gets its former content. That is
	// false for objects that KMS encrypts, which a URL doesn't show. So only hints may rely on it.
	HashesContent bool
	// Open returns the store. It sends no request, except to obtain the machine's own credentials.
	Open func(ctx context.Context, options Options) (Store, error)
}

// Options are the settings of a store that its URL doesn't have.
type Options struct {
	Rules *access.Rules
	// Silence is how long a request may make no progress. The default is 30 s.
	Silence time.Duration
}

// NewLocation returns the location of the path of a URL.
func NewLocation(root, path string) Location {
	return Location{Root: root, Prefix: strings.Trim(path, "/"), IsFolder: strings.HasSuffix(path, "/")}
}

// SharesStore reports whether two locations may be in one bucket. The account of the environment may be any.
func (l Location) SharesStore(other Location) bool {
	return l.Root == other.Root && l.Server == other.Server && (l.Account == other.Account || l.Account == "" || other.Account == "")
}

// Folder returns the beginning of the keys under the prefix.
func (l Location) Folder() string {
	if l.Prefix == "" {
		return ""
	}

	return l.Prefix + "/"
}
