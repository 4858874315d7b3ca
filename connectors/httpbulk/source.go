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

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/internal/remedy"
	"github.com/mqbridge/mqb/internal/throttle"
	"github.com/mqbridge/mqb/internal/urltemplate"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
)

// source is an API that lists records. It has one partition.
type source struct {
	*connection
	read   *Read
	paging paging
	links  links
	method string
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
	if recorded != "" && recorded != identity {
		return "", s.wrap(fmt.Errorf("read.path or the kind of read.cursor has changed since the last run: %w", checkpoint.ErrForeign))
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
func (s *source) addressAt(cursor string) string {
	value := gjson.Parse(cursor)
	if s.paging == byURL && value.Type == gjson.String {
		return s.links.address(value.Str)
	}

	path := s.read.Path
	if value.Type == gjson.Null {
		path = editQuery(path, func(pair string) string {
			if strings.HasSuffix(pair, "="+cursorMark) {
				return ""
			}

			return pair
		})
	}

	path = strings.NewReplacer(cursorMark, escapeValue(cursorText(cursor)), limitMark, strconv.Itoa(s.spec.BatchSize)).Replace(path)

	return s.links.address(baseMark + string(urltemplate.AppendLegalQuery(nil, []byte(path))))
}

// cursorText returns a cursor as it is in a URL or a header. A number keeps all its digits.
func cursorText(cursor string) string {
	if value := gjson.Parse(cursor); value.Type == gjson.String || value.Type == gjson.Null {
		return value.Str
	}

	return cursor
}

// request asks for the records at a cursor. It returns a successful response, whose body is decompressed.
func (s *source) request(ctx context.Context, cursor string) (*http.Response, error) {
	header := s.headers.Clone()
	accepted := map[string]string{"": typeJSON, "sse": "text/event-stream", "ndjson": typeNDJSON + ", */*"}[s.read.Stream]
	header.Set("Accept", cmp.Or(header.Get("Accept"), accepted))

	if id := cursorText(cursor); s.paging == byEventID && id != "" {
		header.Set("Last-Event-ID", id)
	}

	var body []byte
	if s.read.Body != "" {
		body = []byte(strings.NewReplacer(cursorMark, cursor, limitMark, strconv.Itoa(s.spec.BatchSize)).Replace(s.read.Body))
	}

	response, err := s.send(ctx, s.method, s.addressAt(cursor), header, typeJSON, body)
	if err != nil {
		return nil, s.callError(s.operation(), err)
	}

	if !isSuccess(response.StatusCode) {
		failure, _ := readAnswer(response)
		return nil, s.statusError(failure, cursor)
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
	}

	return remedy.Advice(remedy.CursorRefused).Attach(connectors.Permanent(err, ""))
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
