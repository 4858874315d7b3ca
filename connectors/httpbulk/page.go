package httpbulk

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/lib/limit"
)

// page is an answer with an array of records.
type page struct {
	items *json.Decoder // after the bracket
	sum   uint64
	// following is the cursor that the answer names, or "".
	following string
	// isLast means that the answer has said so, even if it names a cursor.
	isLast bool
	// hasMore means that it has said the opposite, even if it is empty.
	hasMore bool
	// doubt is the result of findDoubt.
	doubt string

	item    json.RawMessage
	compact bytes.Buffer
}

// readPage reads and checks the whole response to the request at a place.
func (s *source) readPage(response *http.Response, from place, credentials []string) (*page, error) {
	a, err := readAnswer(response)
	if tooLarge, ok := errors.AsType[*limit.Error](err); ok {
		return nil, s.mistake(fmt.Errorf("the page is %w", tooLarge), "ask for smaller pages in read.path")
	} else if err != nil {
		return nil, s.callError(s.operation(), err)
	}

	a.body = bytes.TrimPrefix(a.body, []byte(byteOrderMark))
	view := &answerView{answer: a, header: response.Header}
	isError, errorErr := s.errorWhen.matches(view)
	isEnd, endErr := s.endWhen.matches(view)
	empty := &page{items: json.NewDecoder(strings.NewReader("")), following: from.Cursor}

	switch {
	case isError && (isSuccess(a.status) || a.status == http.StatusForbidden):
		return nil, s.reportedError("read.error_when is true", a)
	case isSuccess(a.status):
	// If the very first request fails, the path may be wrong, and an end would empty a table.
	case isEnd && !isError && a.pause == 0 && s.endWhen.namesStatus(a.status) && from.steps > 0:
		empty.isLast = true
		return empty, nil
	default:
		return nil, s.statusError(a, from.Cursor)
	}

	switch {
	case a.status == http.StatusNoContent && s.read.EndWhen != "" && !s.endWhen.namesStatus(a.status) && from.Cursor != s.read.start():
		return nil, s.reportedError("the answer has no list, and read.end_when doesn't have status == 204", a)
	case a.status == http.StatusNoContent:
		return empty, nil
	case !json.Valid(a.body): // this also bounds the depth, which gjson doesn't
		return nil, s.callError(s.operation(), fmt.Errorf("the answer is not JSON: %w", s.describe(a)))
	case errorErr != nil || endErr != nil:
		return nil, s.mistake(cmp.Or(errorErr, endErr), "correct the expression")
	}

	whole := gjson.ParseBytes(a.body)
	items := at(whole, s.read.Items)
	doubt := s.findDoubt(a, whole, items)

	if err := s.checkList(a, whole, items, doubt, isEnd); err != nil {
		return nil, err
	}

	p := &page{
		items: json.NewDecoder(strings.NewReader(items.Raw)), sum: checksum(0, []byte(items.Raw)), doubt: doubt,
		isLast: isEnd && s.endWhen.findsField(view), hasMore: !isEnd && s.endWhen.saysMore(view, s.read.Items),
	}
	_, _ = p.items.Token()

	if err := s.findFollowing(p, whole, response, credentials); err != nil {
		return nil, err
	}

	if p.hasMore && !p.isLast && !s.leadsOn(p, from.Cursor) {
		return nil, s.reportedError("read.end_when is false, but the answer leads to no further page", a)
	}

	return p, s.checkCursor(p.following, credentials)
}

// leadsOn reports whether the request after a page differs from its own.
func (s *source) leadsOn(p *page, cursor string) bool {
	switch s.paging {
	case byResponse, byURL:
		return p.following != "" && (p.following != cursor || p.items.More()) // a loop has its own error
	case byOffset, byItem:
		return p.items.More()
	default:
		return s.paging == byPage
	}
}

const byteOrderMark = "\xef\xbb\xbf"

// findFollowing sets the cursor or the link that the answer of a page names.
func (s *source) findFollowing(p *page, whole gjson.Result, response *http.Response, credentials []string) error {
	var link string

	switch c := s.read.Cursor; {
	case c.Link:
		values := response.Header.Values("Link")
		if link = nextLink(values); link == "" && slices.ContainsFunc(values, nextRelation.MatchString) {
			return s.mistake(errors.New("the header Link names a next page, but not in the form <URL>; rel=next"), "use another kind of read.cursor")
		}
	case c.NextURL != "":
		value := at(whole, c.NextURL)
		if value.Type != gjson.String && value.Type != gjson.Null {
			return s.mistake(fmt.Errorf("read.cursor.next_url %q is not a text", c.NextURL), "")
		}

		if link = value.Str; link == "" && c.ChangesURL != "" {
			if link, p.isLast = at(whole, c.ChangesURL).Str, true; link == "" {
				return s.mistake(fmt.Errorf("the answer has neither read.cursor.next_url nor changes_url %q", c.ChangesURL), "check both paths")
			}
		}
	case c.Response != "":
		value := at(whole, c.Response)
		if !value.Exists() && !c.EndWhenMissing && !p.isLast {
			return s.mistake(fmt.Errorf("the answer has no read.cursor.response %q", c.Response), "if the last page leaves it out, set end_when_missing: true")
		}

		if cursorText(value.Raw) != "" {
			p.following = value.Raw
		}
	}

	if link == "" {
		return nil
	}

	cursor, err := s.links.cursorOf(response.Request.URL, link, credentials)
	if err != nil {
		return s.mistake(err, "check url, or use another kind of read.cursor")
	}

	p.following = strconv.Quote(cursor) // it is printable ASCII, so this is JSON

	return nil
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
