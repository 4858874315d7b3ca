package middleware

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/internal/step/steppath"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/text/urltemplate"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/route"
)

func lookupType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "lookup",
			NewConfig: func() any { return new(LookupConfig) },
			Capabilities: func(any) route.MiddlewareCapabilities {
				return route.MiddlewareCapabilities{Shape: route.ShapeMap, Edits: true, Varies: true, ReadsFields: true, CallsOut: true} // the service may answer differently the next time
			},
			Input: true, Output: true,
		},
		NeedsPayload: func(config any) bool {
			return !slices.ContainsFunc(config.(*LookupConfig).entries, func(e *LookupEntry) bool { return e.path == nil })
		},
		New: newLookupStage,
	}
}

// LookupConfig configures lookup. Its top-level keys form one entry, which works like those in the list.
type LookupConfig struct {
	LookupEntry
	Entries     []LookupEntry `yaml:"entries" doc:"A list of {from, get, into, metadata, payload, cache}, to ask several services at the same time."`
	Concurrency int           `yaml:"concurrency" default:"16" min:"1" max:"1000" doc:"Requests in flight, if the service answers one message at a time."`

	entries []*LookupEntry
}

// LookupEntry is one question.
type LookupEntry struct {
	From     *route.Endpoint   `yaml:"from" doc:"An output that answers, such as http, redis_keys, or sqlx with a lookup_query."`
	Get      string            `yaml:"get" template:"true" names:"nothing" doc:"A URL to ask with GET, such as http://users:8080/users/${payload:id}. The request has no body, and none of the record's metadata. With http in from, for example for a login, write only the path."`
	Into     string            `yaml:"into" doc:"The field for the answer, such as customer or features.user. $ replaces the whole payload."`
	Metadata map[string]string `yaml:"metadata" template:"true" doc:"Templates for the metadata of the request, for example {http_path: \"/users/${payload:user_id}\"}."`
	Payload  string            `yaml:"payload" template:"true" doc:"A template for the payload of the request. By default it is the payload of the message. It may have generated values such as ${gen:uuid}, and so may metadata."`
	Cache    *LookupCache      `yaml:"cache" doc:"Keeps answers in memory, for example {ttl: 5m}."`

	path         jsonfield.Path
	metadata     []metadataTemplate
	target       lookupTarget
	get, payload *route.Template
	isJSON       bool // the request is JSON, so values are escaped
	isImplied    bool // From was made of Get
}

type metadataTemplate struct {
	name  string
	value *route.Template
}

// Summary implements route.Summarizer.
func (*LookupConfig) Summary() string {
	return "Asks a service about each message and adds the answer to the payload:\n\n" +
		"```yaml\nsteps:\n  - lookup:\n      get: \"http://users:8080/users/${payload:user_id}\"\n      into: user\n```\n\n" +
		"Services that can do so answer a whole batch with one request. An answer that isn't JSON becomes a string. An empty answer and HTTP status 404 become `null`. " +
		"The metadata `lookup.found` is then `false`, and otherwise `true`, for example for a `switch`. With several `entries` it is `true` if all of them found something, and each has its own `lookup.<into>.found`.\n\n" +
		"Values in `get`, `http_path` and `http_query` are escaped, so each stays one segment of the path or one value of the query. `${payload:file | raw}` may have several segments. " +
		"If a segment is missing or empty, no request is sent, and the answer is `null`. A value such as `../settings` makes the record bad.\n\n" +
		"With `cache`, records with the same key share one request, also within a batch. Errors are never cached. Each node has its own cache, which starts empty. " +
		"A lookup that may write, such as a POST, can't have one.\n\n" +
		"The answers for a whole batch are in memory at once. If they are large, use a smaller `batch_size`.\n\n" +
		"If the service is down, overloaded or refuses the credentials, the route waits and tries again. It never skips a message for that. If the service refuses a single message, the route's `on_error` applies."
}

// Validate checks the configuration.
func (c *LookupConfig) Validate(route.Side) (errs []error) {
	if c.From != nil || c.Into != "" || c.Get != "" || c.Cache != nil {
		c.entries = append(c.entries, &c.LookupEntry)
	}

	for i := range c.Entries {
		c.entries = append(c.entries, &c.Entries[i])
	}

	if len(c.entries) == 0 {
		return []error{&route.ConfigError{Msg: "needs from and into", Hint: `or get and into, as in lookup: {get: "http://users:8080/users/${payload:id}", into: user}`}}
	}

	for _, entry := range c.entries {
		err := entry.compile()
		if err == nil {
			if service, ok := entry.From.Config.(connectors.LookupService); ok {
				service.AnswerLookups(c.Concurrency)
			}
		}

		if err != nil {
			errs = append(errs, err)
		} else if entry.path == nil && len(c.entries) > 1 {
			errs = append(errs, &route.ConfigError{Field: "into", Msg: "$ replaces the answers of the other entries", Hint: "use a second lookup"})
		}
	}

	return errs
}

// TakesBulk implements throttle.BulkTaker.
func (c *LookupConfig) TakesBulk() bool {
	return !slices.ContainsFunc(c.entries, func(e *LookupEntry) bool { return e.From == nil || !throttle.IsBulk(e.From.Config) })
}

func (e *LookupEntry) compile() (err error) {
	fail := func(field, msg, hint string) error { return &route.ConfigError{Field: field, Msg: msg, Hint: hint} }
	if e.Get != "" {
		if err := e.checkGet(); err != nil {
			return err
		}
	}

	switch {
	case e.From == nil:
		return fail("from", "is required", "an output that answers, such as http")
	case len(e.From.Middlewares) > 0:
		return fail("from", "steps of this endpoint are not supported yet", "list them with those of the route")
	case e.Into == "":
		return fail("into", "is required", "the field for the answer, or $ for the whole payload")
	}

	if _, composed := e.From.Config.(route.Composed); composed {
		return fail("from", e.From.Type+" cannot answer a lookup", "use a single endpoint")
	}

	if service, ok := e.From.Config.(readingService); ok {
		if err := service.CheckLookup(); err != nil {
			return fail("from", err.Error(), "")
		}
	}

	if e.path, err = jsonfield.ParsePath(e.Into); err != nil {
		return fail("into", err.Error(), "")
	}

	if e.get, err = route.CompileBody(e.Get); err != nil {
		return fail("get", err.Error(), "")
	}

	if err := e.compileRequest(); err != nil {
		return err
	}

	return e.compileCache()
}

// compileRequest compiles the metadata and the payload of requests.
func (e *LookupEntry) compileRequest() (err error) {
	fail := func(field string, err error) error { return &route.ConfigError{Field: field, Msg: err.Error()} }

	metadata := e.requestMetadata()
	for _, name := range slices.Sorted(maps.Keys(metadata)) {
		value, err := route.CompileBody(metadata[name])
		if err != nil {
			return fail("metadata."+name, err)
		}

		if name != metaPath && name != metaQuery {
			e.metadata = append(e.metadata, metadataTemplate{name, value})
		}
	}

	if e.target, err = compileLookupTarget(metadata); err != nil {
		return fail("metadata", err)
	}

	if e.Payload != "" {
		e.isJSON = strings.IndexAny(strings.TrimSpace(e.Payload), "{[") == 0
		if e.payload, err = route.CompileBody(e.Payload); err != nil {
			return fail("payload", err)
		}
	}

	return nil
}

// lookupStage holds the connections of a lookup.
type lookupStage struct {
	bodiless jsonfield.Bodiless
	path     *route.ChangePath // nil unless an output applies changes by key
	config   *LookupConfig
	sinks    []connectors.Sink // of each entry
	caches   []*answerCache    // likewise
	stop     bool
	inRows   bool // see writesCSV
}

func newLookupStage(config any, site connectors.Site) (connectors.Stage, error) {
	stage := &lookupStage{config: config.(*LookupConfig), stop: site.OnError == route.OnErrorStop, inRows: site.Spec.WritesCSV()}
	stage.path = site.Spec.ChangePathAt(config, nil)
	stage.bodiless = jsonfield.Bodiless(site.HasCallers() && len(steppath.ReadBy(config).Fields) == 0)

	for _, entry := range stage.config.entries {
		sink, err := site.NewSink(*entry.From)
		if err != nil {
			return nil, errors.Join(err, stage.Close())
		}

		stage.sinks, stage.caches = append(stage.sinks, sink), append(stage.caches, newAnswerCache(entry.Cache))
	}

	return stage, nil
}

// Close implements connectors.Stage.
func (s *lookupStage) Close() (err error) {
	for _, sink := range s.sinks {
		err = errors.Join(err, sink.Close())
	}

	return err
}

// Open implements connectors.Stage.
func (s *lookupStage) Open(ctx context.Context, claim connectors.Claim) (connectors.Middleware, error) {
	m := &lookup{bodiless: s.bodiless, stop: s.stop, inRows: s.inRows}
	if s.path != nil {
		m.reads = s.config.ComputesFrom()
	}

	skipsRemovals := s.path != nil && !s.path.Key.Varies
	for i, entry := range s.config.entries {
		// The answers depend on this use of the service, so its requests have their own ids.
		own := claim
		own.Leg, own.Record = "lookup/"+entry.Into, checkpoint.Record{}
		writer, err := connectors.OpenPlain[connectors.ReplyWriter](ctx, s.sinks[i], own,
			"lookup: "+entry.From.Type+" doesn't answer", "use an endpoint that answers, such as http, or sqlx with a lookup_query")
		if err != nil {
			return nil, errors.Join(err, m.Close())
		}

		m.questions = append(m.questions, &question{
			entry: entry, skipsRemovals: skipsRemovals, writer: writer, unfenced: claim.Unfenced, identity: own.Identity(),
			request: message.NewBatch(), replies: message.NewBatch(), cacheUse: cacheUse{cache: s.caches[i]},
		})
	}

	return m, nil
}

type lookup struct {
	bodiless  jsonfield.Bodiless
	questions []*question
	reads     []string // see noteUnchangedReads
	inRows    bool
	stop      bool // the route stops at a bad record; see filter
	spare     []byte
	texts     [2][]byte // payloads between two answers
}

// Process asks all services, then adds their answers to the payloads.
func (m *lookup) Process(ctx context.Context, b *message.Batch) error {
	if b.Len() == 0 {
		return nil
	}

	if err := m.askAll(ctx, b); err != nil {
		return err
	}

	m.noteUnchangedReads(b)

	var bad connectors.RowsError
	m.spare = b.Rewrite(m.spare, func(dst []byte, i int) []byte {
		if m.stop && bad.Rows != nil {
			return append(dst, b.Payload(i)...)
		}

		text, err := m.addAnswers(m.bodiless.Payload(b, i), i)
		if err != nil {
			bad.Add(i, fmt.Errorf("lookup: %w", err))
			text = b.Payload(i)
		} else if m.inRows {
			return jsontext.RespellNumbers(append(dst, text...), len(dst), jsontext.AppendNumber)
		}

		return append(dst, text...)
	})
	growth.Trim(&m.spare, &m.texts[0], &m.texts[1])

	m.markFound(b)
	for _, q := range m.questions {
		q.dropLargeBuffers()
	}

	return bad.AsError()
}

// askAll asks the services at the same time.
func (m *lookup) askAll(ctx context.Context, b *message.Batch) error {
	if len(m.questions) == 1 {
		return m.questions[0].ask(ctx, b)
	}

	errs := make([]error, len(m.questions))
	var wg panics.WaitGroup
	for i, q := range m.questions {
		wg.Go(func() { errs[i] = q.ask(ctx, b) })
	}

	wg.Wait()
	return errors.Join(errs...)
}

// addAnswers returns the payload of message i with all answers. It is valid until the next
// call.
func (m *lookup) addAnswers(payload []byte, i int) ([]byte, error) {
	for k, q := range m.questions {
		if err := q.refused[i]; err != nil {
			return nil, err
		}

		out, err := q.entry.path.Put(m.texts[k%2][:0], payload, q.answers[i].text)
		if err != nil {
			return nil, err
		}

		m.texts[k%2], payload = out, out
	}

	return payload, nil
}

// markFound sets the metadata lookup.found.
func (m *lookup) markFound(b *message.Batch) {
	for i := range b.Len() {
		all := true
		for _, q := range m.questions {
			all = all && q.answers[i].found
			if q.entry.path != nil {
				b.PutMeta(i, "lookup."+q.entry.path.String()+".found", strconv.AppendBool(nil, q.answers[i].found))
			}
		}

		b.PutMeta(i, "lookup.found", strconv.AppendBool(nil, all))
	}
}

// Close closes the connections of this worker.
func (m *lookup) Close() (err error) {
	for _, q := range m.questions {
		err = errors.Join(err, q.writer.Close())
	}

	return err
}

// question asks one service for one worker.
type question struct {
	cacheUse
	unfenced *outage.Calls
	entry    *LookupEntry
	writer   connectors.ReplyWriter
	identity message.Identity
	// skipsRemovals means that no key needs the answer. The service must not see rows that a filter has refused.
	skipsRemovals bool

	request, replies *message.Batch
	asked            []int    // the message of each request
	answers          []answer // of each message
	refused          []error  // why the service refused a message
	text             []byte   // of all answers

	scratch, path, query []byte
}

type answer struct {
	text  []byte // JSON
	found bool
}

var answerNull = answer{text: []byte("null")}

// ask sends the batch to the service. An error means that the service is in trouble. It
// isn't the fault of the messages, so they are read again.
func (q *question) ask(ctx context.Context, b *message.Batch) error {
	q.unfenced.Begin()
	defer q.unfenced.End()

	q.answers, q.refused, q.text = slices.Grow(q.answers[:0], b.Len())[:b.Len()], slices.Grow(q.refused[:0], b.Len())[:b.Len()], q.text[:0]
	clear(q.refused)
	for i := range q.answers {
		q.answers[i] = answerNull
	}

	q.beginCacheUse()
	if q.buildRequest(b); q.request.Len() == 0 {
		return nil
	}

	q.replies.Clear()
	err := askPatiently(ctx, q.writer, q.request, q.replies)
	var rows *connectors.RowsError
	if err != nil && !errors.As(err, &rows) {
		return fmt.Errorf("lookup from %s: %w", q.entry.From.Type, err)
	}

	if rows != nil {
		waiting := slices.DeleteFunc(slices.Clone(rows.Rows), func(row connectors.RowError) bool { return isFaultOfMessage(row.Err) })
		if len(waiting) > 0 {
			return fmt.Errorf("lookup from %s: %w", q.entry.From.Type, batches.Cause(waiting))
		}

		for _, row := range rows.Rows {
			q.refused[q.asked[row.Index]] = row.Err
		}
	}

	if err := q.readReplies(); err != nil {
		return err
	}

	q.shareAnswers()

	return nil
}

// dropLargeBuffers ends the use of a batch's answers.
func (q *question) dropLargeBuffers() {
	clear(q.answers)
	growth.Trim(&q.text, &q.scratch, &q.path, &q.query, &q.key)

	if q.request.Bytes()+q.replies.Bytes() > maxSpareBytes {
		q.request, q.replies = message.NewBatch(), message.NewBatch()
	}
}

// isFaultOfMessage reports whether a service refused one message, and not all of them.
func isFaultOfMessage(err error) bool {
	var classed *connectors.Error
	return !errors.As(err, &classed) || classed.Class == connectors.ClassData
}

// buildRequest makes the request of each message, unless its values address nothing.
func (q *question) buildRequest(b *message.Batch) {
	// Replies are matched by ordinal. Messages of one record share theirs, so number them.
	rising := true
	for i := 1; i < b.Len(); i++ {
		rising = rising && b.Msg(i).Ordinal > b.Msg(i-1).Ordinal
	}

	q.request.Clear()
	q.asked = q.asked[:0]
	options := route.RenderOptions{ShortNumbers: true, Identity: q.identity}
	for i := range b.Len() {
		if q.skipsRemovals && route.IsRemoval(b, i) {
			continue
		}

		var err error
		if q.path, err = q.entry.target.path.AppendPath(q.path[:0], b, i, options); err != nil {
			if !errors.Is(err, urltemplate.ErrMissing) {
				q.refused[i] = fmt.Errorf("%s: %w", metaPath, err)
			}

			continue
		}

		if q.query = q.entry.target.appendQuery(q.query[:0], b, i, options); !q.needsRequest(b, i, options) {
			continue
		}

		ordinal := b.Msg(i).Ordinal
		if !rising {
			ordinal = int64(i)
		}

		q.addRequest(b, i, ordinal)
		q.addTemplates(b, i, options)
	}
}

// addRequest adds what the service gets of message i. With get, that is only its id.
func (q *question) addRequest(b *message.Batch, i int, ordinal int64) {
	payload, isWhole := b.Payload(i), q.entry.Get == ""
	if !isWhole {
		payload = nil
	} else if q.entry.payload != nil {
		q.scratch, _ = q.entry.payload.Append(q.scratch[:0], b, i, route.RenderOptions{JSON: q.entry.isJSON, ShortNumbers: true, Identity: q.identity})
		payload = q.scratch
	}

	q.request.Append(payload, ordinal, ordinal+1)
	q.asked = append(q.asked, i)

	if isWhole {
		q.request.SetKey(b.Key(i))
		q.request.CopyTime(b, i)
	}

	for j := range b.MetaLen(i) {
		if name, value := b.MetaAt(i, j); isWhole && !isRequestTarget(name) || string(name) == route.MessageIDKey {
			q.request.AddMeta(string(name), value)
		}
	}

	q.addPartID(b, i)
}

// addTemplates gives the last request the metadata of the entry.
func (q *question) addTemplates(b *message.Batch, i int, options route.RenderOptions) {
	last := q.request.Len() - 1
	for _, field := range q.entry.metadata {
		q.scratch, _ = field.value.Append(q.scratch[:0], b, i, options)
		q.request.PutMeta(last, field.name, q.scratch)
	}

	if len(q.path) > 0 {
		q.request.PutMeta(last, metaPath, q.path)
	}

	if len(q.query) > 0 {
		q.request.PutMeta(last, metaQuery, q.query)
	}
}

// addPartID gives the last request an id if message i is part of a record. An id from its number in the
// batch would repeat in the next one, and a service would send the answer that it has cached for it.
func (q *question) addPartID(b *message.Batch, i int) {
	_, isPart := b.Meta(i, route.PartKey)
	if _, hasID := b.Meta(i, route.MessageIDKey); isPart && !hasID {
		id := route.MessageID(b, i, q.identity)
		q.scratch = hex.AppendEncode(q.scratch[:0], id[:])
		q.request.AddMeta(route.MessageIDKey, q.scratch)
	}
}

// isRequestTarget reports whether metadata describes the target of the incoming request. Such metadata
// must not choose the target of the lookup.
func isRequestTarget(name []byte) bool {
	return string(name) == metaPath || string(name) == metaMethod || string(name) == metaQuery
}

// readReplies finds the answer of each message. Its reply has the same ordinal.
func (q *question) readReplies() error {
	for r := range q.replies.Len() {
		ordinal := q.replies.Msg(r).Ordinal
		k := sort.Search(q.request.Len(), func(k int) bool { return q.request.Msg(k).Ordinal >= ordinal })
		if k == q.request.Len() || q.request.Msg(k).Ordinal != ordinal {
			continue
		}

		// A service behind another route, such as one that answers over NATS, has its status in the metadata.
		i := q.asked[k]
		status, _ := q.replies.Meta(r, "http_status_code")
		code, _ := strconv.Atoi(string(status))
		pause := askedPause(code, q.replies, r)

		switch {
		case code == 404:
			continue
		case code == 401 || code == 403 && pause == 0:
			return &connectors.Error{Class: connectors.ClassRetryable, Err: fmt.Errorf("lookup from %s: it answered with status %d", q.entry.From.Type, code), Hint: "check the credentials; no message is skipped"}
		case code == 403 || code == 408 || code == 425 || code == 429 || code >= 500:
			return connectors.Unavailable(fmt.Errorf("lookup from %s: it answered with status %d", q.entry.From.Type, code), pause)
		case code >= 300:
			q.refused[i] = fmt.Errorf("%s answered with status %d", q.entry.From.Type, code)
			continue
		}

		start, found := len(q.text), false
		q.text, found = appendAnswer(q.text, q.replies.Payload(r))
		q.answers[i] = answer{text: q.text[start:len(q.text):len(q.text)], found: found}
	}

	return nil
}

// appendAnswer appends the answer of a service as JSON on one line: any other text becomes
// a string. found is false for an empty answer and for null.
func appendAnswer(dst, answer []byte) (out []byte, found bool) {
	answer = bytes.TrimSpace(answer)
	switch {
	case len(answer) == 0 || string(answer) == "null":
		return append(dst, "null"...), false
	case jsontext.Valid(answer):
		return jsontext.AppendCompact(dst, answer), true
	}

	return jsontext.AppendString(dst, answer), true
}
