package httpbulk

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/text/urltemplate"
	"github.com/mqbridge/mqb/message"
)

// source is an API that lists records. It has one partition.
type source struct {
	*connection
	read   *Read
	paging paging
	links  links
	method string

	endWhen, errorWhen answerTest
	marks              markCodec // without Since, the zero value
}

func newSource(config any, site connectors.Site) (connectors.Source, error) {
	c := config.(*Config)

	shared, err := newConnection("http_bulk", c, site.Spec)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: http_bulk: %w", site.Spec.Name, err), "")
	}

	s := &source{connection: shared, read: c.Read, paging: c.Read.paging(), links: newLinks(shared.url, c.Read.Path), method: http.MethodGet}
	if c.Read.Body != "" {
		s.method = http.MethodPost
	}

	s.method = cmp.Or(strings.ToUpper(c.Read.Method), s.method)

	// Validate has checked these.
	s.endWhen, _ = compileAnswerTest("read.end_when", c.Read.EndWhen)
	s.errorWhen, _ = compileAnswerTest("read.error_when", c.Read.ErrorWhen)

	if s.marks.Since = c.Read.Since; s.marks.Since != nil {
		s.marks.zone, _ = time.LoadLocation(s.marks.Zone)
	}

	return s, nil
}

// Partitions implements connectors.Source.
func (*source) Partitions(context.Context) ([]connectors.Partition, error) {
	return []connectors.Partition{{ID: "0", PartSource: "api"}}, nil
}

// Connect implements connectors.Connector.
func (s *source) Connect(ctx context.Context) error { return s.Check(ctx) }

// Identify implements connectors.Source. A cursor means nothing for another list, or with another kind of paging.
// The host and the query are left out, because they may be secret, and may change for the same list.
func (s *source) Identify(_ context.Context, _ connectors.Partition, recorded string) (string, error) {
	identity := fmt.Sprintf("http_bulk:%s:%x", s.paging, checksum(0, []byte(s.listPath())))
	if since := s.read.Since; since != nil {
		identity += fmt.Sprintf(":since:%x", checksum(0, fmt.Appendf(nil, "%q%q%q", since.Time, since.ID, since.Zone)))
	}

	if s.read.Cursor.ChangesURL != "" {
		identity += ":changes"
	}

	if recorded != "" && recorded != identity {
		return "", s.wrap(fmt.Errorf("read.path, the kind of read.cursor, or the field or zone of read.since has changed since the last run: %w", checkpoint.ErrForeign))
	}

	return identity, nil
}

func (s *source) listPath() string {
	path, _, _ := strings.Cut(s.read.Path, "?")
	return path
}

// Open implements connectors.Source.
func (s *source) Open(_ context.Context, claim connectors.Claim) (connectors.Reader, error) {
	s.config.TLS.WarnInsecure(claim.Log, s.name)
	r := &reader{source: s, claim: claim, pool: message.NewPool(claim.Budget, batchBytes), end: claim.Record.Position, seen: map[uint64]bool{}}

	if r.at.Cursor = s.read.start(); !r.end.IsZero() {
		var isNumber bool
		if r.at.steps, isNumber = r.end.Number(); !isNumber || json.Unmarshal(r.end.Token, &r.at) != nil {
			return nil, s.wrap(fmt.Errorf("position %q has no cursor: %w", r.end.Sort, checkpoint.ErrForeign))
		}
	}

	if r.told, r.isResumed = r.at, !r.end.IsZero(); s.read.Since != nil {
		r.changes = newChangeTracker(s.marks, r.at.Pass, claim.Log)
	}

	var err error
	if r.ordinal, _, err = message.RunNumbers(claim.Epoch); err != nil {
		return nil, connectors.Permanent(err, "")
	}

	r.life = wait.NewLifetime()

	return r, nil
}

// place is a position in a list.
type place struct {
	// Cursor is the JSON value with which to request the next records.
	Cursor string `json:"cursor"`
	// Taken counts the records of that answer that are read, and Sum is their checksum.
	Taken int    `json:"taken,omitempty"`
	Sum   uint64 `json:"sum,omitempty"`
	// Previous is the checksum of the page before.
	Previous uint64 `json:"previous,omitempty"`
	// IsEnd means that no page follows. IsLoop means that the next page was read before.
	IsEnd  bool `json:"end,omitempty"`
	IsLoop bool `json:"loop,omitempty"`
	// Pass is set only with Since.
	Pass pass `json:"pass,omitzero"`

	// steps orders places, since cursors have no order. It counts the records, and the moves without a record.
	steps int64
}

func (p place) position() message.Position {
	token, _ := json.Marshal(p)
	return message.Position{Token: token, Sort: message.SortKey(p.steps)}
}

var checksumTable = crc64.MakeTable(crc64.ECMA)

func checksum(before uint64, data []byte) uint64 { return crc64.Update(before, checksumTable, data) }

// addressAt returns the URL of the request with a cursor.
func (s *source) addressAt(cursor string, from mark) string {
	value := gjson.Parse(cursor)
	if s.paging == byURL && value.Type == gjson.String {
		return s.links.address(value.Str)
	}

	path := s.read.Path
	if value.Type == gjson.Null {
		path = withoutParameter(path, cursorMark)
	}

	if since := s.sinceText(from); since != "" {
		path = strings.ReplaceAll(path, sinceMark, escapeValue(since))
	} else if s.read.Since != nil {
		path = withoutParameter(path, sinceMark)
	}

	path = strings.NewReplacer(cursorMark, escapeValue(cursorText(cursor)), limitMark, strconv.Itoa(s.spec.BatchSize)).Replace(path)

	return s.links.address(baseMark + string(urltemplate.AppendLegalQuery(nil, []byte(path))))
}

// sinceText returns what replaces {since}, or "" if there is nothing.
func (s *source) sinceText(from mark) string {
	if s.read.Since == nil {
		return ""
	}

	return s.marks.write(from)
}

// cursorText returns a cursor as it is in a URL or a header. A number keeps all its digits.
func cursorText(cursor string) string {
	if value := gjson.Parse(cursor); value.Type == gjson.String || value.Type == gjson.Null {
		return value.Str
	}

	return cursor
}

// request asks for the records at a place. The body of a successful response is decompressed.
func (s *source) request(ctx context.Context, at place) (*http.Response, error) {
	header := s.headers.Clone()
	accepted := map[string]string{"": typeJSON, "sse": "text/event-stream", "ndjson": typeNDJSON + ", */*"}[s.read.Stream]
	header.Set("Accept", cmp.Or(header.Get("Accept"), accepted))

	if id := cursorText(at.Cursor); s.paging == byEventID && id != "" {
		header.Set("Last-Event-ID", id)
	}

	var body []byte
	if s.read.Body != "" {
		body = []byte(s.read.bodyAt(at.Cursor, s.sinceText(at.Pass.From), s.spec.BatchSize))
	}

	response, err := s.send(ctx, s.method, s.addressAt(at.Cursor, at.Pass.From), header, typeJSON, body)
	if err != nil {
		return nil, s.callError(s.operation(), err)
	}

	if !isSuccess(response.StatusCode) {
		return response, nil
	}

	plain, end, err := httpclient.Decompress(response.Header.Get("Content-Encoding"), response.Body)
	if err != nil {
		_ = response.Body.Close()
		return nil, s.callError(s.operation(), err)
	}

	response.Body = decompressedBody{plain, response.Body, end}

	return response, nil
}

type decompressedBody struct {
	io.Reader
	raw io.Closer
	end func()
}

// Close implements io.Closer.
func (b decompressedBody) Close() error {
	b.end()
	return b.raw.Close()
}

// operation names the request in errors. It leaves out url and the query, which may be secret.
func (s *source) operation() string { return s.method + " " + s.listPath() }

func (s *source) statusError(a *answer, cursor string) error {
	err := s.wrap(fmt.Errorf("%s: %w", s.operation(), s.describe(a)))

	switch {
	case a.status == http.StatusUnauthorized || a.status == http.StatusForbidden && a.pause == 0:
		return &connectors.Error{Class: connectors.ClassConnection, Err: err, Hint: "check the credentials and their rights"}
	case httpclient.IsTemporary(a.status) || a.status == http.StatusForbidden:
		return connectors.Unavailable(throttle.MarkStatus(err, a.status, a.pause), a.pause)
	case a.status/100 == 3:
		return connectors.Permanent(err, "redirects are not followed: set url and read.path to their target")
	case cursor == s.read.start(): // a reset would send the same request
		return connectors.Permanent(err, "check url and read")
	case s.paging == byPage || s.paging == byOffset: // these don't expire
		return connectors.Permanent(err, fmt.Sprintf(`if the API answers so after its last page, set read.end_when: "status == %d"`, a.status))
	case a.status == http.StatusNotFound:
		err = fmt.Errorf(`%w (if that is the end of the list, set read.end_when: "status == 404")`, err)
	}

	return remedy.Advice(remedy.CursorRefused).Attach(connectors.Permanent(refusedCursor{err}, ""))
}

// refusedCursor is the error of a request whose cursor may have expired.
type refusedCursor struct{ error }

func (e refusedCursor) Unwrap() error { return e.error }

// reportedFailure is a failure that the status doesn't show. Like status 500, it may pass.
type reportedFailure struct{ error }

func (e reportedFailure) Unwrap() error { return e.error }

func (s *source) reportedError(reason string, a *answer) error {
	err := s.wrap(reportedFailure{fmt.Errorf("%s: %s: %w", s.operation(), reason, s.describe(a))})
	if a.pause > 0 {
		err = throttle.Mark(err)
	}

	return connectors.Unavailable(err, a.pause)
}

// mistake is an answer that doesn't fit the settings.
func (s *source) mistake(err error, hint string) error {
	return connectors.Permanent(s.wrap(fmt.Errorf("%s: %w", s.operation(), fault.Reword(err, s.mask))), hint)
}

// maxCursorBytes bounds a cursor, which is stored with each commit.
const maxCursorBytes = 16 << 10

// checkCursor refuses a cursor that must not be stored.
func (s *source) checkCursor(cursor string, credentials []string) error {
	if len(cursor) > maxCursorBytes {
		return s.mistake(errors.New("the next cursor is larger than the limit of 16 KiB"), "check read.cursor")
	}

	for _, secret := range credentials {
		if strings.Contains(cursorText(cursor), secret) || strings.Contains(cursor, escapeValue(secret)) {
			return s.mistake(errors.New("the next cursor has a credential, so it can't be stored"), "use another kind of read.cursor")
		}
	}

	return nil
}
