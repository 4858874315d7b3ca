package textparse

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/spell"
	"github.com/mqbridge/mqb/message"
)

// AccessLog reads the common log format of web servers, or the combined one:
//
//	::1 - ann [10/Oct/2026:13:55:36 +0200] "GET / HTTP/1.1" 200 2326 "https://example.com/" "curl/8.5.0"
type AccessLog struct {
	// IsCombined adds the referer and the user agent.
	IsCombined bool

	unescaped []byte
}

const accessTime = "02/Jan/2006:15:04:05 -0700"

var (
	space     = []byte(" ")
	errPrefix = errors.New("has more than three fields before the time (use a pattern)")
)

// Columns implements Parser.
func (a *AccessLog) Columns() []message.Column {
	columns := []message.Column{
		textColumn("remote_addr"), textColumn("ident"), textColumn("remote_user"),
		{Name: "time", Type: message.TypeInstant, Scale: 6, Nullable: true},
		textColumn("request"), textColumn("method"), textColumn("path"), textColumn("protocol"),
		{Name: "status", Type: message.TypeInt, Size: 32, Nullable: true},
		{Name: "bytes", Type: message.TypeInt, Size: 64, Nullable: true},
	}
	if a.IsCombined {
		columns = append(columns, textColumn("referer"), textColumn("user_agent"))
	}

	return append(columns, textColumn("extra"))
}

// Append implements Parser.
func (a *AccessLog) Append(dst, text []byte) ([]byte, error) {
	if hasLineEnd(text) {
		return dst, errSeveralLines
	}

	start := len(dst)
	dst, rest, err := a.appendClient(dst, text)
	if err != nil {
		return dst, err
	}

	request, rest, ok := cutQuoted(rest)
	if !ok {
		return dst, a.lacks("the request in quotes")
	}

	dst = a.appendRequest(dst, request)
	for _, name := range [...]string{"status", "bytes"} {
		if dst, rest, ok = appendCount(appendName(dst, name), rest); !ok {
			return dst, a.lacks("a number for " + name)
		}
	}

	if a.IsCombined {
		for _, name := range [...]string{"referer", "user_agent"} {
			var header []byte
			if header, rest, ok = cutQuoted(bytes.TrimPrefix(rest, space)); !ok {
				return dst, a.lacks("the " + name + " in quotes")
			}

			dst = a.appendField(dst, name, header)
		}
	}

	if rest = bytes.TrimSpace(rest); len(rest) == 0 {
		rest = nil
	}

	return jsontext.CloseObject(appendText(appendName(dst, "extra"), rest), start), nil
}

func (a *AccessLog) lacks(what string) error {
	format := "common"
	if a.IsCombined {
		format = "combined"
	}

	return fmt.Errorf("is not in the %s log format: it lacks %s", format, what)
}

// appendClient appends the fields before the request. A client chooses the name of the user, which may have spaces
// and brackets. But servers escape its quotes, so it can't imitate the end of the time.
func (a *AccessLog) appendClient(dst, text []byte) (_, rest []byte, err error) {
	end := bytes.Index(text, []byte(`] "`))
	begin := end - len(accessTime)
	if begin < 0 || !bytes.HasSuffix(text[:begin], []byte(" [")) {
		return dst, nil, a.lacks("a time such as [10/Oct/2026:13:55:36 +0200] before the request")
	}

	at, err := time.ParseInLocation(accessTime, view(text[begin:end]), time.UTC)
	if err != nil {
		return dst, nil, a.lacks(fmt.Sprintf("a valid time, and has %q instead", text[begin:end]))
	}

	address, after, _ := bytes.Cut(text[:begin-len(" [")], space)
	ident, user, ok := bytes.Cut(after, space)
	if !ok || len(address) == 0 || len(ident) == 0 {
		return dst, nil, a.lacks("the address, ident and user before the time")
	}

	// Otherwise a virtual host or the prefix of syslog would shift the fields unnoticed.
	if string(ident) != "-" && bytes.Contains(user, space) {
		return dst, nil, errPrefix
	}

	if string(user) == `""` { // Apache's empty name
		user = user[:0]
	}

	dst = a.appendField(a.appendField(a.appendField(dst, "remote_addr", address), "ident", ident), "remote_user", user)

	return spell.Instant(appendName(dst, "time"), at.Unix(), 0), text[end+len("] "):], nil
}

// appendRequest keeps a request that isn't HTTP, such as that of a scanner, but not its parts.
func (a *AccessLog) appendRequest(dst, request []byte) []byte {
	method, path, _ := bytes.Cut(request, space)
	last := bytes.LastIndexByte(path, ' ')
	path, protocol := path[:max(last, 0)], path[last+1:]
	if len(path) == 0 || len(method) == 0 || len(bytes.TrimFunc(method, isMethodLetter)) > 0 || !bytes.HasPrefix(protocol, []byte("HTTP/")) {
		method, path, protocol = nil, nil, nil
	}

	dst = a.appendField(a.appendField(dst, "request", request), "method", method)

	return a.appendField(a.appendField(dst, "path", path), "protocol", protocol)
}

func isMethodLetter(r rune) bool { return 'A' <= r && r <= 'Z' || r == '-' || r == '_' }

// appendCount appends the number after a space, or null for a dash.
func appendCount(dst, text []byte) (_, rest []byte, ok bool) {
	text, ok = bytes.CutPrefix(text, space)
	word := text[:indexOrEnd(text, " ")]
	if rest = text[len(word):]; string(word) == "-" {
		return appendText(dst, nil), rest, ok
	}

	count, err := strconv.ParseUint(view(word), 10, 63)

	return strconv.AppendUint(dst, count, 10), rest, ok && err == nil
}

func (a *AccessLog) appendField(dst []byte, name string, value []byte) []byte {
	if string(value) == "-" {
		value = nil
	}

	return appendText(appendName(dst, name), a.unescape(value))
}

// unescape reads \" and \\ of Apache, and \x22 of nginx. It leaves a value as it is if the result would not be
// printable text, since JSON has no bytes, and PostgreSQL refuses NUL.
func (a *AccessLog) unescape(value []byte) []byte {
	if bytes.IndexByte(value, '\\') < 0 {
		return value
	}

	a.unescaped = a.unescaped[:0]
	for rest := value; len(rest) > 0; {
		var err error
		switch {
		case rest[0] != '\\':
			a.unescaped, rest = append(a.unescaped, rest[0]), rest[1:]
		case len(rest) >= 2 && (rest[1] == '"' || rest[1] == '\\'):
			a.unescaped, rest = append(a.unescaped, rest[1]), rest[2:]
		case len(rest) >= 4 && rest[1] == 'x':
			if a.unescaped, err = hex.AppendDecode(a.unescaped, rest[2:4]); err != nil {
				return value
			}

			rest = rest[4:]
		default:
			return value
		}
	}

	if !utf8.Valid(a.unescaped) || bytes.ContainsFunc(a.unescaped, unicode.IsControl) {
		return value
	}

	return a.unescaped
}
