package registry

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/dial/oauth"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// maxSchemaBytes bounds an answer, and a schema with all that it refers to.
const maxSchemaBytes = 16 << 20

var (
	errNotFound  = errors.New("not found in the registry")
	errForbidden = errors.New("the account lacks the right")
)

// api chooses among the servers of one registry. It is safe for concurrent use. Each server has its own
// client, since one for all would always begin with the first, even while that is away.
type api struct {
	config  *Config
	site    connectors.Site
	http    *http.Client
	servers []*sr.Client
	tokens  *oauth.Client

	preferred atomic.Int64 // the server that answered last
	failedAt  atomic.Int64 // when any server failed last, in Unix seconds
	pause     atomic.Pointer[pause]
}

// pause is a time in which the registry wants no requests.
type pause struct {
	until time.Time
	cause error
}

// answer has the fields of all answers that describe a schema. The library's types lack encodingRules,
// which an output must not ignore.
type answer struct {
	definition
	ID      uint32 `json:"id"`
	GUID    string `json:"guid"`
	Version int    `json:"version"`
	Rules   struct {
		Domain   []rule `json:"domainRules"`
		Encoding []rule `json:"encodingRules"`
	} `json:"ruleSet"`
}

type rule struct {
	Name     string `json:"name"`
	Mode     string `json:"mode"`
	Disabled bool   `json:"disabled"`
}

// subjectPath also escapes a subject such as "..", which servers would take for a directory.
func subjectPath(subject string) string {
	if strings.Trim(subject, ".") == "" {
		return "/subjects/" + strings.Repeat("%2E", len(subject))
	}

	return "/subjects/" + url.PathEscape(subject)
}

func (a *api) addServer(address url.URL) error {
	limited := httpclient.NewClient(transport{a, address.User})
	address.User = nil

	server, err := sr.NewClient(sr.URLs(address.String()), sr.HTTPClient(limited))
	a.servers = append(a.servers, server)

	return err
}

// call gets a path, or posts a schema to it. The error is errNotFound or a *fault.Error.
func (a *api) call(ctx context.Context, path string, posted *definition) (found *answer, err error) {
	if asked := a.pause.Load(); asked != nil && time.Now().Before(asked.until) {
		return nil, asked.cause
	}

	first, isMissing := int(a.preferred.Load()), false
	for n := range a.servers {
		at := (first + n) % len(a.servers)
		if found, err = a.callServer(ctx, a.servers[at], path, posted); fault.Classify(err) == fault.ClassConnection {
			a.failedAt.Store(time.Now().Unix())
			continue
		}

		a.preferred.Store(int64(at))
		if isMissing = errors.Is(err, errNotFound); !isMissing || !a.asksOthers(path) {
			return found, err
		}
	}

	if isMissing {
		return nil, errNotFound
	}

	if wait := fault.PauseOf(err); wait > 0 {
		a.pause.Store(&pause{time.Now().Add(wait), err})
	}

	return nil, err
}

// asksOthers reports whether "not found" needs a second opinion, since a follower may lack a new id. While
// a server is away, that would cost a timeout for each unknown id.
func (a *api) asksOthers(path string) bool {
	return strings.HasPrefix(path, "/schemas/") && time.Since(time.Unix(a.failedAt.Load(), 0)) > time.Minute
}

func (a *api) callServer(ctx context.Context, server *sr.Client, path string, posted *definition) (found *answer, err error) {
	if posted == nil {
		err = server.Do(ctx, http.MethodGet, path, nil, &found)
	} else {
		err = server.Do(ctx, http.MethodPost, path, posted, &found)
	}

	if failed, ok := errors.AsType[*url.Error](err); ok {
		return nil, failed.Err // the transport has explained it
	} else if err != nil {
		return nil, fault.Connection(a.site.MaskError(err))
	}

	return found, nil
}
