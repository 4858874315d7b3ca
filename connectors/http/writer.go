package http

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/connectors/listen"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/flow/breaker"
	"github.com/mqbridge/mqb/internal/flow/memshare"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/text/urltemplate"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// writer is a connectors.ReplyWriter and a connectors.ConcurrentWriter.
type writer struct {
	*sink
	claim   connectors.Claim
	rule    *batches.Requests
	breaker *breaker.Breaker // nil without circuit_breaker
	// records and ids are the identities from which Idempotency-Keys are made.
	records, ids message.Identity
	identity     message.Identity // of the claim
	targetPath   string           // escaped
	answers      listen.BodyReader
	requests     sync.Pool // of *request

	life wait.Lifetime
}

func newWriter(s *sink, claim connectors.Claim) *writer {
	w := &writer{sink: s, claim: claim, rule: s.rule.ForRun(claim)}
	w.answers = listen.BodyReader{Budget: claim.Budget.For(memshare.BodiesOf(claim.Route)), Limit: int64(claim.Spec.MaxRecordBytes)}
	w.life, w.identity, w.targetPath = wait.NewLifetime(), claim.Identity(), s.target.EscapedPath()
	// Two requests for one record may go to different URLs of a service, which must not mistake the second
	// one for a repeat. A queue may deliver a message to another partition.
	_, template := s.config.splitURL()
	at := route.MaskURL(s.target.String()+template) + " "
	w.records = message.Identity(at) + claim.Identity()
	claim.Partition.ID = ""
	w.ids = message.Identity(at) + claim.Identity()
	w.breaker = w.newBreaker()
	w.requests.New = func() any { return &request{headers: headerBuilder{header: http.Header{}}} }
	return w
}

// request holds memory that successive requests reuse.
type request struct {
	httpclient.Exchange
	headers headerBuilder
	url     url.URL
	// path, query and value are scratch memory.
	path, query, value []byte
}

// WritesConcurrently implements connectors.ConcurrentWriter.
func (*writer) WritesConcurrently() {}

// Close implements connectors.Writer.
func (w *writer) Close() error { return w.life.Close() }

// Write implements connectors.PlainWriter.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	return w.WriteReply(ctx, batch, i, j, nil)
}

// WriteReply implements connectors.ReplyWriter. replies may be nil.
func (w *writer) WriteReply(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	return w.rule.Write(batch, i, j, replies, func(n int, replies *message.Batch) error {
		if w.breaker != nil {
			return w.breaker.Send(ctx, batch, n, replies)
		}

		return w.send(ctx, batch, n, w.config.RequestTimeout, replies)
	})
}

// send sends one message and adds the answer to replies, which may be nil.
func (w *writer) send(ctx context.Context, batch *message.Batch, i int, timeout time.Duration, replies *message.Batch) error {
	if err := w.claim.Gate(); err != nil {
		return err
	}

	limited := wait.WithDeadline(ctx, w.life.Context, time.Now().Add(timeout))
	defer limited.Stop()

	r := w.requests.Get().(*request)
	defer w.requests.Put(r)
	defer r.Finish()
	if err := w.fillRequest(r, batch, i); err != nil {
		return err
	}

	req := &r.Request
	response, err := w.exchange(limited, r)
	if err != nil {
		return w.blameReceiver(ctx, w.wrapError(req.Method, err))
	}
	defer response.Body.Close()

	if !w.isAnswer(response.StatusCode) {
		err := w.statusError(req, response)
		if w.isBadRecord(response.StatusCode, err) {
			return err
		}

		return w.blameReceiver(ctx, err)
	}

	if replies == nil {
		_, _ = io.Copy(io.Discard, io.LimitReader(response.Body, w.answers.Limit)) // keeps the connection
		return nil
	}

	if err = w.readAnswer(req, response, batch.Msg(i), replies); err != nil && connectors.Classify(err) != connectors.ClassData {
		return w.blameReceiver(ctx, err)
	}

	return err
}

// exchange sends a request. If the service has ended an OAuth2 token early, it tries once more with a new one.
func (w *writer) exchange(ctx context.Context, r *request) (*http.Response, error) {
	r.Request.ContentLength = int64(len(r.Payload)) // a signature covers it

	for mayRenew := w.login.Token() != ""; ; mayRenew = false {
		if err := w.login.Authorize(ctx, &r.Request, r.Payload); err != nil {
			return nil, loginError{err}
		}

		response, err := w.client.Send(ctx, &r.Exchange)
		if err != nil {
			return nil, err
		}

		if w.login.NoteStatus(response.StatusCode); !mayRenew || response.StatusCode != http.StatusUnauthorized {
			return response, nil
		}

		_ = response.Body.Close()
	}
}

// fillRequest makes r the request for a message. Its payload may be a view into the batch.
func (w *writer) fillRequest(r *request, batch *message.Batch, i int) (err error) {
	req := &r.Request
	req.URL, req.Host, req.Header = &r.url, w.host, r.headers.header
	if err := w.setMethod(req, batch, i); err != nil {
		return err
	}

	if err := w.setURL(r, batch, i); err != nil {
		return err
	}

	if w.templates.receiver != nil {
		if r.value, err = w.templates.receiver.Append(r.value[:0], batch, i, ""); err != nil {
			return w.dataError(err)
		}
	}

	clear(req.Header)
	r.headers.begin(req.Header)
	for _, name := range r.headers.setMetadata(batch, i, false) {
		w.claim.Dropped.CounterAt(connectors.MetadataSite(), "metadata "+name).Add(1)
	}

	if w.signer != nil {
		for _, name := range signedHeaders {
			delete(req.Header, name)
		}
	}

	if id, ok := batch.Meta(i, route.MessageIDKey); ok {
		r.headers.set("Message-Id", route.IDText(new([32]byte), id))
	}

	if req.Header["Idempotency-Key"] == nil {
		key := w.idempotencyKey(batch, i)
		r.headers.set("Idempotency-Key", key[:])
	}

	maps.Copy(req.Header, w.headers)
	if err := w.setTemplateHeaders(r, batch, i); err != nil {
		return err
	}

	if req.Header["User-Agent"] == nil {
		req.Header["User-Agent"] = userAgent
	}

	r.Payload = batch.Payload(i)
	if req.Header["Content-Type"] == nil && isJSONDocument(r.Payload) {
		req.Header["Content-Type"] = typeJSON
	}

	if w.config.Compression != "none" {
		req.Header["Accept-Encoding"] = acceptEncoding
		if int64(len(r.Payload)) >= int64(w.config.Threshold) {
			req.Header.Set("Content-Encoding", w.config.Compression)
			r.Payload, err = httpclient.Compress(w.config.Compression, r.Payload)
		}
	}

	if w.signer != nil {
		w.sign(r, batch, i)
	}

	return err
}

// isJSONDocument reports whether a body is an object or an array. A bare value, such as 21.5, may be meant as text.
func isJSONDocument(body []byte) bool {
	text := bytes.TrimLeft(body, " \t\r\n")
	return len(text) > 0 && (text[0] == '{' || text[0] == '[') && jsontext.Valid(text)
}

var (
	typeJSON       = []string{"application/json"}
	userAgent      = []string{"mqb"}
	acceptEncoding = []string{"gzip, zstd, lz4"}
)

// setMethod applies the metadata that chooses the method.
func (w *writer) setMethod(req *http.Request, batch *message.Batch, i int) error {
	req.Method = cmp.Or(w.config.Method, http.MethodPost)
	if method, ok := batch.Meta(i, metaMethod); ok && string(method) != req.Method {
		if !httpguts.ValidHeaderFieldName(string(method)) {
			return w.dataError(fmt.Errorf("the metadata %s is not a method", metaMethod))
		}

		req.Method = string(method)
	}

	return nil
}

// setURL applies the templates and the metadata that choose the path and the query.
func (w *writer) setURL(r *request, batch *message.Batch, i int) (err error) {
	r.url = *w.target
	if !w.appendsPath && w.templates.path == nil {
		return nil
	}

	r.path, r.query = append(r.path[:0], w.targetPath...), append(r.query[:0], w.target.RawQuery...)
	if w.templates.path != nil {
		options := route.RenderOptions{Identity: w.identity}
		if r.path, err = w.templates.path.AppendPath(r.path[:0], batch, i, options); err == nil {
			r.query, err = w.templates.query.AppendQuery(r.query, batch, i, options)
		}

		if err != nil {
			return w.dataError(fmt.Errorf("url: %w", err))
		}
	}

	if w.appendsPath {
		if err := r.appendMetadata(batch, i); err != nil {
			return w.dataError(err)
		}
	}

	path := string(r.path)
	if r.url.Path, err = url.PathUnescape(path); err != nil {
		return w.dataError(fmt.Errorf("the path %.200q has a %% that begins no escape", path))
	}

	r.url.RawPath, r.url.RawQuery = "", string(r.query)
	if r.url.Path != path {
		r.url.RawPath = path
	}

	return nil
}

// appendMetadata appends http_path and http_query of a message.
func (r *request) appendMetadata(batch *message.Batch, i int) error {
	if path, ok := batch.Meta(i, metaPath); ok {
		if len(path) == 0 || path[0] != '/' {
			return fmt.Errorf("the metadata %s is not a path", metaPath)
		}

		r.path = urltemplate.AppendLegalPath(bytes.TrimSuffix(r.path, []byte("/")), path)
	}

	if query, _ := batch.Meta(i, metaQuery); len(query) > 0 {
		if len(r.query) > 0 {
			r.query = append(r.query, '&')
		}

		r.query = urltemplate.AppendLegalQuery(r.query, query)
	}

	return nil
}

// setTemplateHeaders sets the headers whose values are templates.
func (w *writer) setTemplateHeaders(r *request, batch *message.Batch, i int) (err error) {
	for _, header := range w.templates.headers {
		if r.value, err = header.value.Append(r.value[:0], batch, i, w.identity); err != nil {
			return w.dataError(err)
		}

		if !httpguts.ValidHeaderFieldValue(string(r.value)) {
			return w.dataError(fmt.Errorf("the value for the header %s has a line break or another control character", header.name))
		}

		r.headers.set(header.name, r.value)
	}

	return nil
}

func (w *writer) dataError(err error) error {
	return &connectors.Error{Class: connectors.ClassData, Err: fmt.Errorf("route %s: http: %w", w.spec.Name, err)}
}

// idempotencyKey returns a key that stays the same when the message is sent again.
func (w *writer) idempotencyKey(batch *message.Batch, i int) (text [32]byte) {
	key := route.MessageID(batch, i, w.records)
	if id, ok := ownID(batch, i); ok {
		key = w.ids.HashText(id)
	}

	hex.Encode(text[:], key[:])
	return text
}

// ownID returns the id that a message came with, or that a step gave it.
func ownID(batch *message.Batch, i int) ([]byte, bool) {
	if id, ok := batch.Meta(i, route.IDKey); ok {
		return id, true
	}

	return batch.Meta(i, route.MessageIDKey)
}

// readAnswer adds the answer to a message to replies.
func (w *writer) readAnswer(req *http.Request, response *http.Response, record *message.Message, replies *message.Batch) error {
	var lease message.Lease
	defer lease.Release()
	body, end, err := httpclient.Decompress(response.Header.Get("Content-Encoding"), response.Body)
	switch {
	case errors.Is(err, httpclient.ErrEncoding), errors.Is(err, io.EOF): // EOF: there is no body, for example after HEAD
		body = response.Body
	case err != nil:
		return w.wrapError("decompress the answer of", err)
	default:
		defer end()
		delete(response.Header, "Content-Encoding")
	}

	start := len(replies.Arena)
	if replies.Arena, err = w.answers.Read(replies.Arena, body, &lease); err != nil {
		replies.Arena = replies.Arena[:start]
		if errors.Is(err, listen.ErrTooLarge) {
			return w.dataError(fmt.Errorf("the answer is larger than max_record_bytes %d", w.answers.Limit))
		}

		return w.wrapError("read the answer to "+req.Method, w.answers.Explain(err, "max_record_bytes"))
	}

	replies.Add(start, len(replies.Arena)-start, record.Ordinal, record.Next)
	replies.AddMeta(metaStatus, strconv.AppendInt(make([]byte, 0, 3), int64(response.StatusCode), 10))
	addAnswerMetadata(replies, response.Header)
	return nil
}
