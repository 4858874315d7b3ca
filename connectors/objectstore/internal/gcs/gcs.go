// Package gcs is the blob.Store of Google Cloud Storage. It uses the JSON API, because Google's client
// would add 28 MB to each program.
package gcs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/rest"
	"github.com/mqbridge/mqb/internal/lib/limit"
)

const (
	defaultEndpoint = "https://storage.googleapis.com"
	// maxAnswerBytes is ample for a listing of the longest keys.
	maxAnswerBytes = 16 << 20
)

var bucketName = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]*$`)

type store struct {
	at               blob.Location
	endpoint, bucket string
	client           *rest.Client
	tokens           *tokenCache // nil for anonymous requests
	pacer            pacer
}

// Parse reads a gs:// URL.
func Parse(raw string) (at blob.Location, err error) {
	u, parameters, err := blob.ParseURL(raw)
	if err != nil {
		return at, err
	}

	if u.User != nil || !bucketName.MatchString(u.Host) {
		return at, errors.New("the URL must begin with the name of a bucket, in lower case")
	}

	_, err = parameters.Login("service_account_key")
	if err = cmp.Or(parameters.Allow("service_account_key", "anonymous", "endpoint"), err); err != nil {
		return at, err
	}

	at = blob.NewLocation("gs://"+u.Host+"/", u.Path)
	at.HashesContent = true
	at.Server, err = rest.Endpoint(parameters["endpoint"])
	at.Open = func(ctx context.Context, options blob.Options) (blob.Store, error) {
		s := &store{at: at, bucket: u.Host, client: rest.NewClient(options)}
		return s, s.configure(ctx, parameters, options.Rules)
	}

	return at, err
}

func (s *store) String() string {
	address := strings.TrimSuffix(s.at.Root+s.at.Prefix, "/")
	if s.endpoint != defaultEndpoint {
		address += "?endpoint=" + s.endpoint
	}

	return address
}

func (s *store) Close() error { return s.client.Close() }

func (s *store) objectsPath() string { return "/storage/v1/b/" + s.bucket + "/o" }

func (s *store) objectPath(key string) string { return s.objectsPath() + "/" + url.PathEscape(key) }

// request can be sent more than once.
type request struct {
	method, path string
	query        url.Values
	header       http.Header
	body         []*io.SectionReader
}

// send returns a successful answer, whose body the caller closes.
func (s *store) send(ctx context.Context, r request) (*http.Response, error) {
	return rest.Retry(ctx, func() (*http.Response, error) {
		out, err := s.newRequest(ctx, r)
		if err != nil {
			return nil, err
		}

		answer, err := s.client.Do(out)
		if err != nil || answer.StatusCode < http.StatusMultipleChoices || answer.StatusCode == statusIncomplete && r.method == http.MethodPut {
			return answer, err
		}

		defer answer.Body.Close()
		if answer.StatusCode == http.StatusUnauthorized && s.tokens != nil {
			s.tokens.forget()
		}

		return nil, readFailure(answer)
	})
}

func (s *store) newRequest(ctx context.Context, r request) (*http.Request, error) {
	out, err := http.NewRequestWithContext(ctx, r.method, s.endpoint+r.path, nil)
	if err != nil {
		return nil, err
	}

	out.URL.RawQuery = r.query.Encode()
	maps.Copy(out.Header, r.header)

	var sections []io.Reader
	for _, section := range r.body {
		sections = append(sections, io.NewSectionReader(section, 0, section.Size()))
		out.ContentLength += section.Size()
	}

	if out.ContentLength > 0 {
		out.Body = io.NopCloser(io.MultiReader(sections...))
	}

	if s.tokens != nil {
		err = s.tokens.authorize(out)
	}

	return out, err
}

// call sends a request, and decodes its answer into result.
func (s *store) call(ctx context.Context, r request, result any) (http.Header, error) {
	answer, err := s.send(ctx, r)
	if err != nil {
		return nil, err
	}

	defer answer.Body.Close()
	return answer.Header, decodeAnswer(answer, result)
}

func decodeAnswer(answer *http.Response, result any) error {
	text, err := limit.ReadAll(answer.Body, maxAnswerBytes)
	if err == nil && result != nil && json.Unmarshal(text, result) != nil {
		return rest.ErrForeignAnswer
	}

	return err
}

func readFailure(answer *http.Response) error {
	var body struct {
		Error struct {
			Message string
			Errors  []struct{ Reason string }
		}
	}
	_ = decodeAnswer(answer, &body) // downloads and proxies answer with other text

	failure := rest.StatusError{Status: answer.StatusCode, Message: body.Error.Message, RetryAfter: answer.Header.Get("Retry-After")}
	if len(body.Error.Errors) > 0 {
		failure.Code = body.Error.Errors[0].Reason
	}

	return failure
}

func (*store) Explain(err error) blob.Failure {
	var failure blob.Failure
	switch answer := rest.AnswerOf(err); {
	case errors.As(err, new(rest.SignInError)), answer.Status == http.StatusUnauthorized:
		failure.Remedy = "check the credentials: service_account_key, GOOGLE_APPLICATION_CREDENTIALS or the machine's service account; a public bucket needs anonymous=true"
	case answer.Status == http.StatusNotFound:
		failure.Remedy = "create the bucket, or correct its name"
	case answer.Code == "insufficientPermissions":
		failure.Remedy = "give the machine the access scope devstorage.read_write or cloud-platform"
	case answer.Status == http.StatusForbidden && (answer.Code == "forbidden" || answer.Code == ""): // not quotas or billing
		failure = blob.Failure{
			Kind: blob.Denied, Remedy: "allow storage.objects.create, get and list; replacing a manifest also needs delete",
			ReadRemedy: "allow storage.objects.list and get",
		}
	}

	return rest.Explain(err, failure)
}
