package registry

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/internal/limit"
	"github.com/mqbridge/mqb/route"
)

// maxSchemaBytes bounds an answer, and a schema with all that it refers to.
const maxSchemaBytes = 16 << 20

// The error codes by which a registry says that it lacks something. The 404 of a proxy has none of them.
const (
	codeNoSubject = 40401
	codeNoSchema  = 40403
)

var (
	errNotFound  = errors.New("not found in the registry")
	errForbidden = errors.New("the account lacks the right")
)

// api sends requests to the servers of one registry. It is safe for concurrent use. franz-go's client
// would read answers without a limit, and hides Retry-After.
type api struct {
	config  *Config
	site    connectors.Site
	http    *http.Client
	servers []*url.URL

	preferred atomic.Int64 // the server that answered last
	failedAt  atomic.Int64 // when any server failed last, in Unix seconds
	token     atomic.Pointer[oauth2.Token]
	pause     atomic.Pointer[pause]
}

// pause is a time in which the registry wants no requests.
type pause struct {
	until time.Time
	cause error
}

// answer has the fields of all answers that describe a schema.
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

func (a *api) callServer(ctx context.Context, server *url.URL, path string, posted *definition) (*answer, error) {
	ctx, cancel := context.WithTimeout(ctx, a.config.Timeout)
	defer cancel()

	request, err := a.newRequest(ctx, server, path, posted)
	if err != nil {
		return nil, fault.Connection(a.site.MaskError(err))
	}

	response, err := a.http.Do(request)
	if err != nil {
		return nil, fault.Connection(a.site.MaskError(fmt.Errorf("the registry is unreachable: %w", err)))
	}
	defer response.Body.Close()

	body, err := limit.ReadAll(response.Body, maxSchemaBytes)
	if err != nil {
		return nil, fault.Connection(a.site.MaskError(fmt.Errorf("read the answer of %s: %w", request.URL, err)))
	}

	found := new(answer)
	if response.StatusCode == http.StatusOK && json.Unmarshal(body, found) == nil && (found.Text != "" || posted != nil && found.ID != 0) {
		return found, nil
	}

	return nil, a.explain(request, response, body)
}

// explain returns the error of an answer without a schema.
func (a *api) explain(request *http.Request, response *http.Response, body []byte) error {
	var refusal struct {
		Code    int    `json:"error_code"`
		Message string `json:"message"`
	}
	_ = json.Unmarshal(body, &refusal) // a proxy may answer with anything

	_, credentials, _ := strings.Cut(request.Header.Get("Authorization"), " ")
	_, password, _ := request.BasicAuth()
	text := cmp.Or(refusal.Message, string(body))
	text = a.site.Spec.MaskText(text[:min(len(text), route.MaskedAnswerBytes)], route.Secret(credentials), route.Secret(password))
	err := a.site.MaskError(fmt.Errorf("%s %s: status %d: %.500q", request.Method, request.URL, response.StatusCode, strings.TrimSpace(text)))

	switch status := response.StatusCode; {
	case status == http.StatusNotFound && refusal.Code >= codeNoSubject && refusal.Code <= codeNoSchema:
		return errNotFound
	case status == http.StatusConflict && refusal.Code != 0:
		return fault.Permanent(err, "make the schema compatible with the earlier versions, or use another subject")
	case status == http.StatusUnprocessableEntity && refusal.Code != 0:
		return fault.Permanent(err, "")
	case status == http.StatusUnauthorized:
		a.token.Store(nil)
		err = fmt.Errorf("%w (check username and password, token or oauth2)", err)
	case status == http.StatusForbidden:
		err = fmt.Errorf("%w (%w)", err, errForbidden)
	case status < http.StatusBadRequest || status == http.StatusNotFound:
		err = fmt.Errorf("%w (this is not the answer of a schema registry: check url)", err)
	}

	return fault.Unavailable(err, fault.RetryAfter(response.Header.Get("Retry-After")))
}

func (a *api) newRequest(ctx context.Context, server *url.URL, path string, posted *definition) (*http.Request, error) {
	method, body := http.MethodGet, []byte(nil)
	if posted != nil {
		method = http.MethodPost
		body, _ = json.Marshal(posted) // it has only texts and numbers
	}

	base := *server
	base.User = nil
	request, err := http.NewRequestWithContext(ctx, method, strings.TrimRight(base.String(), "/")+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}

	const mediaType = "application/vnd.schemaregistry.v1+json"
	request.Header.Set("Accept", mediaType+", application/json")
	request.Header.Set("Content-Type", mediaType)
	request.Header.Set("Confluent-Accept-Unknown-Properties", "true") // otherwise Confluent Cloud hides GUIDs
	for name, value := range a.config.Headers {
		request.Header.Set(name, value)
	}

	authorization, err := a.authorization(ctx, server.User)
	if authorization != "" {
		request.Header.Set("Authorization", authorization)
	}

	return request, err
}

func (a *api) authorization(ctx context.Context, inURL *url.Userinfo) (string, error) {
	switch user := cmp.Or(a.config.Username, inURL.Username()); {
	case user != "":
		password, _ := inURL.Password()
		return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+cmp.Or(a.config.Password.Reveal(), password))), nil
	case a.config.Token != "":
		return "Bearer " + a.config.Token.Reveal(), nil
	case a.config.OAuth2 == nil:
		return "", nil
	}

	if token := a.token.Load(); token.Valid() {
		return "Bearer " + token.AccessToken, nil
	}

	client := a.config.OAuth2
	login := clientcredentials.Config{ClientID: client.ClientID, ClientSecret: client.Secret.Reveal(), TokenURL: client.TokenURL, Scopes: strings.Fields(client.Scope)}
	token, err := login.Token(context.WithValue(ctx, oauth2.HTTPClient, a.http))
	if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok { // its text may quote the secret
		return "", fmt.Errorf("get a token: status %d %.40s (check oauth2)", refusal.Response.StatusCode, refusal.ErrorCode)
	} else if err != nil {
		return "", fmt.Errorf("get a token: %w", err)
	}

	a.token.Store(token)
	return "Bearer " + token.AccessToken, nil
}
