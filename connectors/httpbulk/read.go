package httpbulk

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/mqbridge/mqb/route"
)

const cursorMark, limitMark = "{cursor}", "{limit}"

// Read is the request of an input.
type Read struct {
	Path   string `yaml:"path" names:"nothing" required:"true" doc:"Path and query. The cursor replaces {cursor}, and the route's batch_size replaces {limit}. Without {cursor}, link or next_url, there is one page."`
	Method string `yaml:"method" doc:"The HTTP method. The default is GET, or POST with a body."`
	Body   string `yaml:"body" doc:"A JSON body. It may have {cursor}, which becomes a JSON value, and {limit}."`
	Items  string `yaml:"items" doc:"Path of the array of records. The default is the whole answer."`
	Cursor Cursor `yaml:"cursor" doc:"Where the next page begins. By default, {cursor} is an offset: the number of records read."`
	Since  *Since `yaml:"since" doc:"After the end of the list, ask only for what has changed. The newest time or id replaces {since} in path or body. If the request changes in the middle of a list, mqb reads the changes again from the last time. It does the same if its stored cursor has expired, at most once in twelve hours."`
	Stream string `yaml:"stream" enum:"sse|ndjson" doc:"Read one long answer instead of pages: server-sent events, or a record in each line. Events resume after the last id, and have the metadata sse_id and sse_event. Unless the route follows the stream, it stops after polling_interval_ms without an event."`

	EndWhen   string `yaml:"end_when" doc:"An expression on status, headers and body that is true for the last answer, such as body.has_more == false or status == 404. A failing status or a missing list is the end only if the expression names it, and a route's first request must always succeed. The list continues if an answer has none of the fields that the expression reads, or after an empty page whose flag says that more follows."`
	ErrorWhen string `yaml:"error_when" doc:"An expression on status, headers and body that is true for a failure, such as body.ok == false. mqb tries that page again."`

	PollingInterval    time.Duration `yaml:"polling_interval_ms" default:"1000" min:"1ms" doc:"The pause before asking for new records at the end."`
	MaxPollingInterval time.Duration `yaml:"max_polling_interval_ms" min:"0ms" doc:"The pause doubles up to this while there are no new records."`
	CursorID           string        `yaml:"cursor_id" doc:"Accepted for compatibility, without effect: the route keeps the position."`
}

// Cursor says where the next page begins. At most one of Response, Item, NextURL, Link and Page is set.
type Cursor struct {
	Response       string `yaml:"response" doc:"Path of the next cursor in the answer. null or an empty text ends the list."`
	EndWhenMissing bool   `yaml:"end_when_missing" doc:"With response: an answer without that field ends the list. Otherwise it is an error."`
	Item           string `yaml:"item" doc:"Path of a unique field by which the records are sorted. That of the last record is the cursor."`
	NextURL        string `yaml:"next_url" names:"nothing" doc:"Path of the URL of the next page. An answer without one ends the list."`
	ChangesURL     string `yaml:"changes_url" names:"nothing" doc:"With next_url: path of the URL at which later runs get the changes. The last page has it."`
	Link           bool   `yaml:"link" doc:"The header Link has the URL of the next page. An answer without one ends the list."`
	Page           bool   `yaml:"page" doc:"The cursor is the number of the page. An empty page ends the list."`
	Start          any    `yaml:"start" doc:"The first cursor. The default is 0 for an offset, and 1 for page. Otherwise it is null, and the first request leaves out a parameter whose value is {cursor}."`
	OmitNull       bool   `yaml:"omit_null" doc:"The first request also leaves out a field of body whose value is {cursor}, instead of sending null."`
}

// paging is the way in which an input finds its next records. Identities of sources have these names.
type paging string

const (
	byOffset   paging = "offset"
	byPage     paging = "page"
	byResponse paging = "response"
	byItem     paging = "item"
	byURL      paging = "url"
	byEventID  paging = "event id"
	unpaged    paging = "single request"
)

func (r *Read) paging() paging {
	switch c := r.Cursor; {
	case c.Link || c.NextURL != "":
		return byURL
	case c.Response != "":
		return byResponse
	case c.Item != "":
		return byItem
	case c.Page:
		return byPage
	case r.Stream == "sse":
		return byEventID
	case r.Stream == "" && r.has(cursorMark):
		return byOffset
	}

	return unpaged
}

// needsEvidence reports whether each answer without records that looks like a failure is one.
func (r *Read) needsEvidence() bool {
	return r.EndWhen != "" || r.Since != nil || r.Cursor.ChangesURL != ""
}

func (r *Read) has(mark string) bool {
	return strings.Contains(r.Path, mark) || strings.Contains(r.Body, mark)
}

// start returns the first cursor as JSON, or "" if it has no such form.
func (r *Read) start() string {
	if r.Cursor.Start == nil {
		return cmp.Or(map[paging]string{byOffset: "0", byPage: "1"}[r.paging()], "null")
	}

	text, _ := json.Marshal(r.Cursor.Start)

	return string(text)
}

// cursorField matches a field whose value is {cursor}, with one of the commas beside it.
var cursorField = regexp.MustCompile(`"[^"]*"\s*:\s*\{cursor\}\s*,|,?\s*"[^"]*"\s*:\s*\{cursor\}`)

// bodyAt returns the body of the request with a cursor.
func (r *Read) bodyAt(cursor, since string, limit int) string {
	body := r.Body
	if r.Since != nil {
		body = fillSince(body, since)
	}

	if r.Cursor.OmitNull && cursor == "null" {
		body = cursorField.ReplaceAllString(body, "")
	}

	return strings.NewReplacer(cursorMark, cursor, limitMark, strconv.Itoa(limit)).Replace(body)
}

// validateSide refuses the settings of the other side.
func (c *Config) validateSide(refuse route.Refuser, side route.Side) {
	if side == route.Output {
		refuse(c.Read != nil, "read", "is only for an input", "remove it")
		return
	}

	for _, key := range []struct {
		name  string
		isSet bool
	}{
		{"upsert", c.Upsert != nil}, {"delete", c.Delete != nil}, {"query", c.Query != nil}, {"operation", c.Operation != ""},
		{"bad_record_statuses", c.BadRecordStatuses != nil}, {"max_request_bytes", c.MaxBytes != defaultMaxBytes},
	} {
		refuse(key.isSet, key.name, "is only for an output", "remove it")
	}

	refuse(c.Read == nil, "read", "is missing", "read: {path: /orders, cursor: {link: true}}")
	if c.Read != nil {
		refuse(c.Compression != "none" && c.Read.Body == "", "compression", "has no effect without read.body", "remove it")
		c.Read.validate(refuse)
	}
}

func (r *Read) validate(refuse route.Refuser) {
	c, paging := r.Cursor, r.paging()
	kinds := slices.DeleteFunc([]bool{c.Response != "", c.Item != "", c.NextURL != "", c.Link, c.Page}, func(isSet bool) bool { return !isSet })
	_, notCount := strconv.ParseUint(r.start(), 10, 62)
	sample := r.bodyAt("null", "0", 1)

	refuse(!strings.HasPrefix(r.Path, "/"), "read.path", "does not begin with /", "")
	refuse(strings.Contains(r.Path, "#"), "read.path", "has a #", "write it as %23")
	refuse(r.Method != "" && !httpguts.ValidHeaderFieldName(r.Method), "read.method", "is not a method", "such as POST")
	refuse(r.Body != "" && !json.Valid([]byte(sample)), "read.body", "is not JSON", `such as '{"after": {cursor}}'`)
	refuse(strings.Contains(r.Body, `"`+cursorMark+`"`), "read.body", "has {cursor} in quotes", "remove them: a text gets its own")
	refuse(len(kinds) > 1, "read.cursor", "has more than one kind", "keep response, item, next_url, link or page")
	refuse(c.EndWhenMissing && c.Response == "", "read.cursor.end_when_missing", "needs response", "remove it")
	refuse(c.ChangesURL != "" && c.NextURL == "", "read.cursor.changes_url", "needs next_url", "set it to the path of the next page's URL")
	refuse(c.OmitNull && (r.start() != "null" || !cursorField.MatchString(r.Body)), "read.cursor.omit_null", "needs a field of body whose value is {cursor}, and no start", "remove it")
	refuse(r.start() == "", "read.cursor.start", "is not a JSON value", "")
	refuse((paging == byOffset || paging == byPage) && notCount != nil, "read.cursor.start", "is not a whole number", "for other cursors, set response or item")
	refuse(paging == byPage && r.has(limitMark), "read", "has {limit}, so another batch_size would move the pages", "write the size of a page as a number")

	switch paging {
	case byURL, unpaged:
		refuse(r.has(cursorMark), "read", "has {cursor}, but nothing to put there", "remove it, or set cursor.item")
		refuse(c.Start != nil, "read.cursor.start", "has no effect without {cursor}", "remove it")
	case byResponse, byItem, byPage:
		refuse(!r.has(cursorMark), "read", "has no {cursor} in path or body, so each page would be the first", "such as path: /orders?after={cursor}")
	case byOffset, byEventID:
	}

	for _, test := range [][2]string{{"read.end_when", r.EndWhen}, {"read.error_when", r.ErrorWhen}} {
		_, err := compileAnswerTest(test[0], test[1])
		refuse(err != nil, test[0], fmt.Sprint(err), `such as body.has_more == false, status == 404 or headers["x-more"] == "no"`)
	}

	if r.Since != nil {
		r.validateSince(refuse)
	}

	if r.Stream != "" {
		refuse(r.Since != nil || r.EndWhen+r.ErrorWhen != "", "read.stream", "has no pages", "remove since, end_when and error_when")
		refuse(len(kinds) > 0 && paging != byItem, "read.cursor", "is for pages", "a stream takes only item and start")
		refuse(r.Items != "" || r.has(limitMark), "read.stream", "has no pages", "remove items and {limit}")
	}
}

// conditions say what must hold so that no record is missed. mqb can't check them.
var conditions = map[paging]string{
	byOffset:   "no record is removed or moved while the list is read (otherwise offsets shift, and other records are skipped)",
	byPage:     "no record is removed or moved while the list is read (otherwise pages shift, and other records are skipped)",
	byResponse: "the API's cursors skip no record, and don't expire",
	byItem:     "the records are sorted by cursor.item, which is unique, and none appears later with a lower value (otherwise records are skipped)",
	byURL:      "the API's links skip no record, and don't expire (those with offsets or page numbers skip some if the list changes)",
	byEventID:  "the API resumes after Last-Event-ID (otherwise the events between two connections are lost)",
	unpaged:    "the API still has the records after a restart",
}

// rereads says why a record may be read twice. Only item gives each record a cursor of its own.
func (p paging) rereads() string {
	switch p {
	case byItem:
		return ""
	case byEventID:
		return "an event without an id may come again"
	default:
		return "if the list changes, a page may have records that were read before; cursor.item avoids that"
	}
}

// capabilities describes the input. A page may have other records when it is requested again, so they have no identity.
func (r *Read) capabilities() route.SourceCapabilities {
	c := route.SourceCapabilities{
		Resume: route.ResumeAtPosition, Mutable: true, CountsRows: true, Renumbers: true, Changing: true, Previewable: true,
		Locality: route.Shared, TimeHint: "put the range into read.path", Why: "a page may have other records when it is requested again",
	}
	if r == nil {
		return c
	}

	c.EndsItself, c.Condition, c.Rereads = r.Stream != "sse", conditions[r.paging()], r.paging().rereads()
	if r.Cursor.ChangesURL != "" {
		c.OnlyChanges = "read.cursor.changes_url"
	}

	if r.Since != nil {
		c.OnlyChanges, c.Rereads = "read.since", "each reading of the changes overlaps with the one before"
		c.Condition += "; and no change appears after the API has shown a greater read.since (otherwise it is skipped; for a time, overlap allows for that)"
	}

	c.OneResult = c.EndsItself && c.OnlyChanges == ""
	c.Extends = slices.Contains([]paging{byOffset, byItem, byResponse}, r.paging()) || r.paging() == byURL && r.EndWhen != ""

	return c
}
