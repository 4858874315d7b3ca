package httpbulk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Query is the request that answers lookups.
type Query struct {
	Path        string `yaml:"path" names:"nothing" required:"true" doc:"Path and query."`
	Method      string `yaml:"method" default:"POST" doc:"The HTTP method."`
	Format      string `yaml:"format" default:"ndjson" enum:"ndjson|json_array" doc:"Each query is one or more lines, or an entry of an array."`
	ContentType string `yaml:"content_type" doc:"The default is application/x-ndjson or application/json."`
	Request     string `yaml:"request" template:"true" required:"true" doc:"A template for each message's query."`
	Envelope    string `yaml:"envelope" doc:"A template for the body. {requests} is replaced by the array. It needs format: json_array."`
	Responses   string `yaml:"responses" doc:"Path of the array with one answer per query. The default is the whole answer."`
	Value       string `yaml:"value" doc:"Path of the result within an answer. The default is the whole answer."`
	Found       string `yaml:"found" doc:"Path of a field of an answer that is true if something was found."`
	Error       string `yaml:"error" doc:"Path of the error within an answer."`
	ParseValue  bool   `yaml:"parse_value" default:"false" doc:"The value is a string: parse it as JSON."`
	PerMessage  bool   `yaml:"per_message" default:"false" doc:"Send a request for each message. The whole response is that message's answer."`
	Concurrency int    `yaml:"concurrency" default:"8" min:"1" doc:"With per_message: how many requests to send at once."`
	MaxMessages int    `yaml:"max_messages" min:"1" doc:"Maximum number of queries in one request. The default is the whole batch."`

	position string // the field of an answer that has the number of its query, or ""
}

func (q *Query) validate(refuse route.Refuser) {
	isArray := q.Format == "json_array"
	refuse(!strings.HasPrefix(q.Path, "/"), "query.path", "does not begin with /", "")
	refuse(!isArray && q.Envelope != "", "query.envelope", "needs an array", "format: json_array")
	refuse(q.Envelope != "" && strings.Count(q.Envelope, "{requests}") != 1, "query.envelope", "must have {requests} once", `{"docs": {requests}}`)
	refuse(q.PerMessage && (q.Envelope != "" || q.Responses != ""), "query.per_message", "sends single questions", "remove envelope and responses")
	validateTemplate(refuse, "query.request", q.Request)
	refuseTemplates(refuse, "query.path", q.Path, "query.envelope", q.Envelope)
}

// AnswerLookups makes answers JSON values, since the middleware lookup adds them to a payload.
func (c *Config) AnswerLookups(concurrency int) {
	c.answersAreJSON = true
	if c.Query != nil && c.Query.PerMessage {
		c.Query.Concurrency = concurrency
	}
}

// queryWriter is a connectors.ReplyWriter that answers with the service's response.
type queryWriter struct {
	*caller
	render   route.RenderOptions
	query    *Query
	question *route.Template
}

func newAsker(s *sink, claim connectors.Claim) (connectors.Writer, error) {
	question, err := route.CompileTemplate(s.config.Query.Request)
	if err != nil {
		return nil, connectors.Permanent(err, "")
	}

	render := route.RenderOptions{JSON: true, Identity: claim.Identity()}
	return &queryWriter{caller: newCaller(s, claim), render: render, query: s.config.Query, question: question}, nil
}

// Write has nothing to do: queries change nothing.
func (*queryWriter) Write(context.Context, *message.Batch, int, int) error { return nil }

// WriteReply implements connectors.ReplyWriter. A query that found nothing has no answer.
func (a *queryWriter) WriteReply(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	ctx, cancel := a.life.Limit(ctx)
	defer cancel()

	if a.query.PerMessage {
		return connectors.SendRequests(i, j, a.query.Concurrency, replies, func(n int, replies *message.Batch) error {
			return a.askOne(ctx, batch, n, replies)
		})
	}

	a.splitter.RequestEnd = func(i, j int) int {
		_, end := a.joinQuestions(batch, i, j)
		return end
	}

	return a.sendAll(ctx, i, j, j == batch.Len(), func(ctx context.Context, i, j int) error { return a.askAll(ctx, batch, i, j, replies) })
}

func (a *queryWriter) askOne(ctx context.Context, batch *message.Batch, i int, replies *message.Batch) error {
	body, isComplete := a.question.Append(nil, batch, i, a.render)
	if !isComplete {
		return a.dataError(jsontext.HintAtParse(errMissingValue, batch.Payload(i)))
	}

	response, err := a.post(ctx, body)
	if err != nil {
		return err
	}

	verdict, entry := a.judge(response), response.parse()
	switch {
	case verdict == succeeded && !entry.Exists() && len(response.body) > 0:
		verdict = notUnderstood
	case verdict == succeeded:
		return a.addReply(entry, response, batch.Msg(i), replies)
	case response.status == http.StatusNotFound && a.config.dialect == nil:
		verdict = recordFault // many services say so if they find nothing for a query
	}

	return a.recordError(verdict, response, a.describe(response))
}

var errMissingValue = errors.New("a value of the question is missing in the message")

// joinQuestions returns a body with the questions of messages [i, end).
func (a *queryWriter) joinQuestions(batch *message.Batch, i, j int) (body []byte, end int) {
	before, after, _ := strings.Cut(a.query.Envelope, "{requests}")
	isArray := a.query.Format == "json_array"
	if isArray {
		body = append(body, before+"["...)
	}

	for end = i; end < j && (a.query.MaxMessages == 0 || end-i < a.query.MaxMessages); end++ {
		mark := len(body)
		if isArray && end > i {
			body = append(body, ',')
		}

		// A missing value is null or empty, and the service says that it found nothing.
		body, _ = a.question.Append(body, batch, end, a.render)
		if !isArray {
			body = append(body, '\n')
		}

		if end > i && len(body) > int(a.config.MaxBytes) {
			body = body[:mark]
			break
		}
	}

	if isArray {
		body = append(body, "]"+after...)
	}

	return body, end
}

func (a *queryWriter) askAll(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	body, _ := a.joinQuestions(batch, i, j)
	if a.query.Format == "json_array" && !jsontext.Valid(body) {
		return batches.Doubtful(a.wrap(errors.New("the request is not JSON (put values into quotes in query.request)")))
	}

	response, err := a.post(ctx, body)
	if err != nil {
		return err
	}

	if verdict := a.judge(response); verdict != succeeded {
		return a.answerError(verdict, response)
	}

	entries := at(response.parse(), a.query.Responses).Array()
	if len(entries) != j-i {
		counts := wording.Count(len(entries), "result") + " for " + wording.Count(j-i, "question")
		return a.unavailable(notUnderstood, response, fmt.Errorf("%s: %w", counts, a.describe(response)))
	}

	if field := a.query.position; field != "" {
		slices.SortStableFunc(entries, func(x, y gjson.Result) int { return cmp.Compare(x.Get(field).Int(), y.Get(field).Int()) })
	}

	var failed connectors.RowsError
	for n, entry := range entries {
		if err := a.addReply(entry, response, batch.Msg(i+n), replies); err != nil {
			failed.Add(i+n, err)
		}
	}

	return failed.AsError()
}

func (a *queryWriter) post(ctx context.Context, body []byte) (*answer, error) {
	contentType := typeJSON
	if a.query.Format == "ndjson" && !a.query.PerMessage {
		contentType = typeNDJSON
	}

	response, err := a.call(ctx, a.query.Method, a.query.Path, cmp.Or(a.query.ContentType, contentType), body)
	if err != nil {
		return nil, a.callError("ask", err)
	}

	return response, nil
}

// addReply adds the answer to one question.
func (a *queryWriter) addReply(entry gjson.Result, response *answer, question *message.Message, replies *message.Batch) error {
	if a.query.Error != "" && isPresent(at(entry, a.query.Error)) {
		return a.recordError(a.dialect.judgeItem(entry, true), response, a.describeItem("the service refused the question", entry, a.query.Error))
	}

	value := at(entry, a.query.Value)
	if a.query.Found != "" && at(entry, a.query.Found).Type != gjson.True || !value.Exists() || value.Type == gjson.Null {
		return nil
	}

	reply := value.Raw
	switch {
	case a.query.ParseValue:
		if reply = strings.TrimSpace(value.String()); !jsontext.Valid([]byte(reply)) {
			return a.dataError(fmt.Errorf("the answer is not JSON: %.100q", reply))
		}
	case !a.config.answersAreJSON:
		reply = value.String()
	}

	replies.Append([]byte(reply), question.Ordinal, question.Next)
	return nil
}
