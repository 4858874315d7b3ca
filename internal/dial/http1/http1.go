// Package http1 reads ordinary HTTP/1.1 messages with little garbage and without goroutines. It
// accepts a subset of what net/http accepts, and parses it the same way. Leave all other messages to net/http.
package http1

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"net/textproto"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"
)

var endOfLine, endOfHead = []byte("\r\n"), []byte("\r\n\r\n")

// Parser reads messages one after the other. Most of their lines are those of the previous
// message, and such lines take no new memory. The headers of a message are valid until the next one.
type Parser struct {
	first  string
	lines  []headerLine
	header http.Header
	values []string // of header
}

// headerLine is a valid line of a head.
type headerLine struct{ text, name, value string }

// parseLine returns false if the line is invalid, or needs a feature that only net/http has.
func parseLine(text string) (_ headerLine, ok bool) {
	name, value, ok := strings.Cut(text, ":")
	value = strings.Trim(value, " \t")
	ok = ok && httpguts.ValidHeaderFieldName(name) && httpguts.ValidHeaderFieldValue(value)

	switch name = textproto.CanonicalMIMEHeaderKey(name); name {
	case "Expect", "Http2-Settings", "Pragma", "Trailer", "Transfer-Encoding", "Upgrade":
		ok = false
	case "Connection":
		ok = ok && strings.EqualFold(value, "keep-alive")
	}

	return headerLine{text, name, value}, ok
}

// splitHead sets first and lines. It returns false if the head is not ordinary.
func (p *Parser) splitHead(head []byte) bool {
	text, rest, _ := bytes.Cut(head, endOfLine)
	if p.first != string(text) {
		p.first = string(text)
	}

	previous := p.lines
	p.lines = p.lines[:0]
	for n := 0; len(rest) > 0; n++ {
		text, rest, _ = bytes.Cut(rest, endOfLine)
		if n < len(previous) && previous[n].text == string(text) {
			p.lines = previous[:n+1]
			continue
		}

		line, ok := parseLine(string(text))
		if !ok || n == maxLines {
			return false
		}

		p.lines = append(p.lines, line)
	}

	clear(previous[min(len(p.lines), len(previous)):])
	return httpguts.ValidHeaderFieldValue(p.first)
}

// maxLines limits the memory that the Parser of an idle connection keeps.
const maxLines = 64

// parseHead reads the first line and the headers at the start of data. length is the value of
// Content-Length, or -1. size is 0 if the head is incomplete, or not ordinary.
func (p *Parser) parseHead(data []byte) (length int64, size int) {
	end := bytes.Index(data, endOfHead)
	if end < 0 || !p.splitHead(data[:end]) {
		return 0, 0
	}

	if p.header == nil {
		p.header = make(http.Header, len(p.lines))
	}

	clear(p.header)
	clear(p.values)
	p.values, length = p.values[:0], -1
	for i, line := range p.lines {
		if line.name == "Content-Length" {
			n, err := strconv.ParseUint(line.value, 10, 63)
			if err != nil || length >= 0 {
				return 0, 0
			}

			length = int64(n)
		}

		p.values = append(p.values, line.value)
		if slices.ContainsFunc(p.lines[:i], func(earlier headerLine) bool { return earlier.name == line.name }) {
			p.header[line.name] = append(p.header[line.name], line.value)
		} else {
			p.header[line.name] = p.values[i : i+1 : i+1]
		}
	}

	return length, end + len(endOfHead)
}

// ParseRequest fills in r from the head at the start of data, except for its body. It returns the
// size of the head, or 0 if net/http should read the request.
func (p *Parser) ParseRequest(data []byte, r *http.Request) int {
	length, size := p.parseHead(data)
	method, rest, _ := strings.Cut(p.first, " ")
	target, proto, _ := strings.Cut(rest, " ")
	if size == 0 || proto != "HTTP/1.1" || !strings.HasPrefix(target, "/") || !httpguts.ValidHeaderFieldName(method) || method == http.MethodHead || method == http.MethodConnect {
		return 0
	}

	hosts := p.header["Host"]
	if len(hosts) != 1 || !httpguts.ValidHostHeader(hosts[0]) {
		return 0
	}

	if r.URL == nil || target != r.RequestURI {
		address, err := url.ParseRequestURI(target)
		if err != nil {
			return 0
		}

		r.URL = address
	}

	r.Method, r.RequestURI, r.Host = method, target, hosts[0]
	delete(p.header, "Host")
	r.Proto, r.ProtoMajor, r.ProtoMinor = proto, 1, 1
	r.Header, r.ContentLength = p.header, max(length, 0)
	return size
}

// ParseResponse fills in r from the head at the start of data, except for its body. It returns the
// size of the head, or 0 if net/http should read the response. The request must not have been HEAD.
func (p *Parser) ParseResponse(data []byte, r *http.Response) int {
	length, size := p.parseHead(data)
	status, ok := strings.CutPrefix(p.first, "HTTP/1.1 ")
	if size == 0 || !ok || len(status) < 3 || len(status) > 3 && status[3] != ' ' {
		return 0
	}

	code, err := strconv.Atoi(status[:3])
	if err != nil || code < 200 {
		return 0
	}

	if code == http.StatusNoContent || code == http.StatusNotModified {
		length = 0
	}

	if length < 0 {
		return 0
	}

	r.Status, r.StatusCode, r.Header, r.ContentLength = status, code, p.header, length
	r.Proto, r.ProtoMajor, r.ProtoMinor = "HTTP/1.1", 1, 1
	return size
}

// AppendRequest appends the head of a request with a body of known length. It returns false if
// net/http should send the request.
func AppendRequest(dst []byte, r *http.Request) (_ []byte, ok bool) {
	target := r.URL.RequestURI()
	isOdd := func(c rune) bool { return c <= ' ' || c >= 0x7f }
	if !httpguts.ValidHeaderFieldName(r.Method) || r.Method == http.MethodConnect || r.Host == "" || strings.ContainsFunc(target, isOdd) || strings.ContainsFunc(r.Host, isOdd) || strings.Contains(r.Host, "%") {
		return dst, false
	}

	dst = append(append(dst, r.Method...), ' ')
	dst = append(append(dst, target...), " HTTP/1.1\r\nHost: "...)
	dst = append(append(dst, r.Host...), "\r\n"...)
	if r.Header["User-Agent"] == nil {
		dst = append(dst, "User-Agent: Go-http-client/1.1\r\n"...)
	}

	length := r.ContentLength
	if length == 0 && r.Method != http.MethodPost && r.Method != http.MethodPut && r.Method != http.MethodPatch {
		length = -1
	}

	return EndHead(AppendHeader(dst, r.Header), length), true
}

// AppendHeader appends header lines, except for those about the length of the body.
func AppendHeader(dst []byte, header http.Header) []byte {
	for name, values := range header {
		switch name {
		case "Content-Length", "Host", "Trailer", "Transfer-Encoding":
			continue
		}

		if !httpguts.ValidHeaderFieldName(name) {
			continue
		}

		for _, value := range values {
			dst = append(append(dst, name...), ": "...)
			dst = append(append(dst, CleanValue(value)...), "\r\n"...)
		}
	}

	return dst
}

// EndHead appends the last lines of a head. length is that of the body, or -1 if the message
// doesn't say it.
func EndHead(dst []byte, length int64) []byte {
	if length >= 0 {
		dst = append(strconv.AppendInt(append(dst, "Content-Length: "...), length, 10), "\r\n"...)
	}

	return append(dst, "\r\n"...)
}

// CleanValue replaces the control characters in the value of a header, which could end its line.
func CleanValue(value string) string {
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

// Body reads a body of known length from a connection.
type Body struct {
	In *bufio.Reader
	// Left is how many bytes were not read yet.
	Left int64
}

// Read implements io.Reader.
func (b *Body) Read(p []byte) (int, error) {
	if b.Left == 0 {
		return 0, io.EOF
	}

	n, err := b.In.Read(p[:min(int64(len(p)), b.Left)])
	b.Left -= int64(n)
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}

	return n, err
}

// Close implements io.Closer. It leaves the connection open.
func (*Body) Close() error { return nil }
