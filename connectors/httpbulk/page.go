package httpbulk

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/limit"
)

// page is an answer with an array of records.
type page struct {
	items *json.Decoder // after the bracket
	sum   uint64
	// following is the cursor that the answer names, or "".
	following string

	item    json.RawMessage
	compact bytes.Buffer
}

// readPage reads and checks the whole response to a cursor.
func (s *source) readPage(response *http.Response, cursor string, credentials []string) (*page, error) {
	a, err := readAnswer(response)
	if tooLarge, ok := errors.AsType[*limit.Error](err); ok {
		return nil, s.mistake(fmt.Errorf("the page is %w", tooLarge), "ask for smaller pages in read.path")
	} else if err != nil {
		return nil, s.callError(s.operation(), err)
	}

	if a.status == http.StatusNoContent {
		return &page{items: json.NewDecoder(strings.NewReader("")), following: cursor}, nil
	}

	// This also bounds the depth, which gjson doesn't.
	if a.body = bytes.TrimPrefix(a.body, []byte(byteOrderMark)); !json.Valid(a.body) {
		return nil, s.callError(s.operation(), fmt.Errorf("the answer is not JSON: %w", s.describe(a)))
	}

	whole := gjson.ParseBytes(a.body)
	items := at(whole, s.read.Items)

	if !items.IsArray() && items.Raw != "null" {
		return nil, s.mistake(fmt.Errorf("read.items %q is not an array: %w", s.read.Items, s.describe(a)), "set it to the list in the answer, such as /data")
	}

	p := &page{items: json.NewDecoder(strings.NewReader(items.Raw)), sum: checksum(0, []byte(items.Raw))}
	_, _ = p.items.Token()

	if p.following, err = s.followingCursor(whole, response, credentials); err != nil {
		return nil, err
	}

	return p, s.checkCursor(p.following, credentials)
}

const byteOrderMark = "\xef\xbb\xbf"

// followingCursor returns the cursor or the link of an answer as JSON, or "" if it has none.
func (s *source) followingCursor(whole gjson.Result, response *http.Response, credentials []string) (string, error) {
	var link string

	switch c := s.read.Cursor; {
	case c.Link:
		link = nextLink(response.Header.Values("Link"))
	case c.NextURL != "":
		value := at(whole, c.NextURL)
		if value.Type != gjson.String && value.Type != gjson.Null {
			return "", s.mistake(fmt.Errorf("read.cursor.next_url %q is not a text", c.NextURL), "")
		}

		link = value.Str
	case c.Response != "":
		value := at(whole, c.Response)
		if !value.Exists() && !c.EndWhenMissing {
			return "", s.mistake(fmt.Errorf("the answer has no read.cursor.response %q", c.Response), "if the last page leaves it out, set end_when_missing: true")
		}

		if cursorText(value.Raw) != "" {
			return value.Raw, nil
		}
	}

	if link == "" {
		return "", nil
	}

	cursor, err := s.links.cursorOf(response.Request.URL, link, credentials)
	if err != nil {
		return "", s.mistake(err, "check url, or use another kind of read.cursor")
	}

	return strconv.Quote(cursor), nil // it is printable ASCII, so this is JSON
}

// next implements records. A record becomes one line, and its values keep their text.
func (p *page) next() (record, error) {
	if !p.items.More() {
		return record{}, io.EOF
	}

	p.compact.Reset()
	if err := p.items.Decode(&p.item); err != nil {
		return record{}, err
	}

	err := json.Compact(&p.compact, p.item)

	return record{payload: p.compact.Bytes()}, err
}

func (*page) isReady() bool { return true }
func (*page) close()        {}
