package http

import (
	"net/http"
	"net/textproto"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Reserved metadata.
const (
	metaMethod = "http_method"
	metaPath   = "http_path"
	metaQuery  = "http_query"
	metaStatus = "http_status_code"

	// secretPrefix begins the metadata of headers that are not passed on.
	secretPrefix = route.SourcePrefix + "http_"
)

// headerRule says how a header becomes metadata, and the other way round.
type headerRule struct {
	canonical, lower string
	// inRequests and inAnswers: metadata of this name is sent. A message often keeps the
	// metadata of the request that it came with.
	inRequests, inAnswers bool
	isSecret              bool
}

// headerRules has the rules of common headers by both of their spellings. All other headers are
// passed on.
var headerRules = func() map[string]*headerRule {
	rules := map[string]*headerRule{}
	add := func(names string, rule headerRule) {
		for name := range strings.FieldsSeq(names) {
			named := rule
			named.lower, named.canonical = name, textproto.CanonicalMIMEHeaderKey(name)
			rules[named.lower], rules[named.canonical] = &named, &named
		}
	}

	add(`cache-control content-disposition content-language content-type date etag expires idempotency-key last-modified link location
		message-id retry-after server set-cookie traceparent tracestate vary via www-authenticate x-correlation-id x-request-id`,
		headerRule{inRequests: true, inAnswers: true})
	add(`accept accept-language from if-match if-modified-since if-none-match if-range if-unmodified-since origin range referer user-agent
		forwarded x-forwarded-for x-forwarded-host x-forwarded-proto`, headerRule{inRequests: true})
	add("authorization cookie proxy-authorization x-api-key", headerRule{isSecret: true})
	add("content-encoding", headerRule{inAnswers: true}) // only of bodies that we can't decompress
	// These describe a connection, or how a body was sent on it.
	add(`accept-encoding connection content-length expect host keep-alive proxy-connection te trailer transfer-encoding upgrade
		http2-settings `+strings.Join([]string{metaMethod, metaPath, metaQuery, metaStatus, "http_version"}, " "), headerRule{})
	return rules
}()

// addRequestMetadata adds the metadata of a request to the last message of a batch.
func (s *source) addRequestMetadata(batch *message.Batch, r *http.Request) {
	batch.AddText(metaMethod, r.Method)
	batch.AddText(metaPath, r.URL.EscapedPath())
	if r.URL.RawQuery != "" {
		batch.AddText(metaQuery, r.URL.RawQuery)
	}

	for name, values := range r.Header {
		rule := headerRules[name]
		switch {
		case slices.Contains(s.credentials, name):
		case name == s.idHeader:
			batch.AddText(route.MessageIDKey, values[0])
		case rule == nil:
			addOtherHeader(batch, name, values)
		case rule.isSecret:
			addHeader(batch, secretPrefix+rule.lower, values)
		case rule.inRequests:
			addHeader(batch, rule.lower, values)
		}
	}
}

// addAnswerMetadata adds the headers of an answer to the last message of a batch.
func addAnswerMetadata(batch *message.Batch, header http.Header) {
	for name, values := range header {
		rule := headerRules[name]
		switch {
		case rule == nil:
			addOtherHeader(batch, name, values)
		case rule.inAnswers:
			addHeader(batch, rule.lower, values)
		}
	}
}

// addOtherHeader adds a header without a rule. Clients can't forge the metadata that describes this hop.
func addOtherHeader(batch *message.Batch, name string, values []string) {
	if name = strings.ToLower(name); !strings.HasPrefix(name, route.SourcePrefix) && name != route.MessageIDKey {
		addHeader(batch, name, values)
	}
}

// addHeader adds a header as one value. Cookies contain commas, so each is on a line of its own.
func addHeader(batch *message.Batch, name string, values []string) {
	switch {
	case len(values) == 1:
		batch.AddText(name, values[0])
	case name == "set-cookie":
		batch.AddText(name, strings.Join(values, "\n"))
	default:
		batch.AddText(name, strings.Join(values, ", "))
	}
}

// headerBuilder sets the headers of successive messages. Most values are those of the previous
// message, and such values take no new memory.
type headerBuilder struct {
	header http.Header
	values []string // all are valid
	used   int
}

// begin starts the next message. Nobody may read the previous headers any more.
func (b *headerBuilder) begin(header http.Header) { b.header, b.used = header, 0 }

// setMetadata sets the metadata of a message as headers of a request or an answer. It returns
// what can't be sent: names, and control characters in values, which become spaces.
func (b *headerBuilder) setMetadata(batch *message.Batch, i int, isAnswer bool) (left []string) {
	for j := range batch.MetaLen(i) {
		key, value := batch.MetaAt(i, j)
		name, rule := "", headerRules[string(key)]
		if rule == nil {
			name = textproto.CanonicalMIMEHeaderKey(string(key))
			rule = headerRules[name]
		}

		switch {
		case rule != nil && (isAnswer && !rule.inAnswers || !isAnswer && !rule.inRequests && !rule.isSecret):
		case rule != nil:
			if !b.set(rule.canonical, value) {
				left = append(left, string(key)+controlCharacters)
			}
		case string(key) == route.MessageIDKey, strings.HasPrefix(string(key), route.SourcePrefix), isAnswer && strings.HasPrefix(string(key), "mqb."):
		case !httpguts.ValidHeaderFieldName(name):
			left = append(left, string(key))
		default:
			if !b.set(name, value) {
				left = append(left, string(key)+controlCharacters)
			}
		}
	}

	return left
}

const controlCharacters = " (control characters)"

// set returns false if it had to change the value.
func (b *headerBuilder) set(name string, value []byte) (isExact bool) {
	if name == "Set-Cookie" {
		cookies := strings.Split(string(value), "\n")
		b.header[name] = lists.Map(cookies, cleanValue)
		return slices.Equal(cookies, b.header[name])
	}

	if b.used == len(b.values) {
		b.values = append(b.values, "")
	}

	if isExact = b.values[b.used] == string(value); !isExact {
		b.values[b.used] = cleanValue(string(value))
		isExact = b.values[b.used] == string(value)
	}

	b.used++
	b.header[name] = b.values[b.used-1 : b.used : b.used]

	return isExact
}

// cleanValue replaces the control characters in the value of a header, which could end its line.
func cleanValue(value string) string {
	if httpguts.ValidHeaderFieldValue(value) {
		return value
	}

	return strings.Map(func(c rune) rune {
		if c < ' ' && c != '\t' || c == 0x7f {
			return ' '
		}

		return c
	}, value)
}
