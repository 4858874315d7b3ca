package httpbulk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Query is the request that answers lookups.
type Query struct {
	Path        string `yaml:"path" names:"nothing" required:"true" doc:"Path and query."`
	Method      string `yaml:"method" default:"POST" doc:"The HTTP method."`
	Format      string `yaml:"format" default:"ndjson" enum:"ndjson|json_array" doc:"Each query is one or more lines, or an entry of an array."`
	ContentType string `yaml:"content_type" doc:"The default is application/x-ndjson or application/json."`
	Request     string `yaml:"request" required:"true" doc:"A template for each message's query."`
	Envelope    string `yaml:"envelope" doc:"A template for the body. {requests} is replaced by the array. It needs format: json_array."`
	Responses   string `yaml:"responses" doc:"JSON pointer to the array with one answer per query. The default is the whole answer."`
	Value       string `yaml:"value" doc:"JSON pointer to the result within an answer. The default is the whole answer."`
	Found       string `yaml:"found" doc:"JSON pointer to a field of an answer that is true if something was found."`
	Error       string `yaml:"error" doc:"JSON pointer to the error within an answer."`
	ParseValue  bool   `yaml:"parse_value" default:"false" doc:"The value is a string: parse it as JSON."`
	PerMessage  bool   `yaml:"per_message" default:"false" doc:"Send a request for each message. The whole response is that message's answer."`
	Concurrency int    `yaml:"concurrency" default:"8" min:"1" doc:"With per_message: how many requests to send at once."`
	MaxMessages int    `yaml:"max_messages" min:"1" doc:"Maximum number of queries in one request. The default is the whole batch."`
}

func (q *Query) validate(refuse route.Refuser) {
	isArray := q.Format == "json_array"
	refuse(!strings.HasPrefix(q.Path, "/"), "query.path", "does not begin with /", "")
	refuse(!isArray && q.Envelope != "", "query.envelope", "needs an array", "format: json_array")
	refuse(q.Envelope != "" && strings.Count(q.Envelope, "{requests}") != 1, "query.envelope", "must have {requests} once", `{"docs": {requests}}`)
	refuse(q.PerMessage && (q.Envelope != "" || q.Responses != ""), "query.per_message", "sends single questions", "remove envelope and responses")
	validateTemplate(refuse, "query.request", q.Request)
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
	*writer
	query    *Query
	question *route.Template
}

func newAsker(s *sink, claim connectors.Claim) (connectors.Writer, error) {
	question, err := route.CompileTemplate(s.config.Query.Request)
	if err != nil {
		return nil, connectors.Permanent(err, "")
	}

	w := &writer{sink: s, claim: claim, render: route.RenderOptions{JSON: true, Identity: claim.Identity()}, life: wait.NewLifetime()}
	return &queryWriter{writer: w, query: s.config.Query, question: question}, nil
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

	var refused connectors.RowsError
	for i < j {
		body, end, err := a.appendQuestions(batch, i, j)
		if err == nil {
			err = a.askAll(ctx, body, batch, i, end, replies, &refused)
		}

		if err != nil {
			return a.wrapError("ask", err)
		}

		i = end
	}

	return refused.AsError()
}

func (a *queryWriter) askOne(ctx context.Context, batch *message.Batch, i int, replies *message.Batch) error {
	body, isComplete := a.question.Append(nil, batch, i, a.render)
	if !isComplete {
		return a.dataError(errMissingValue)
	}

	answer, err := a.post(ctx, body)
	if err != nil {
		return a.wrapError("ask", err)
	}

	return a.addReply(gjson.ParseBytes(answer), batch.Msg(i), replies)
}

var errMissingValue = errors.New("a value of the question is missing in the message")

// appendQuestions returns a body with the questions of messages [i, end).
func (a *queryWriter) appendQuestions(batch *message.Batch, i, j int) (body []byte, end int, err error) {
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
		if !jsontext.Valid(body) {
			return nil, end, connectors.Permanent(errors.New("the request is not JSON"), "put values into quotes in query.request")
		}
	}

	return body, end, nil
}

func (a *queryWriter) askAll(ctx context.Context, body []byte, batch *message.Batch, i, j int, replies *message.Batch, refused *connectors.RowsError) error {
	answer, err := a.post(ctx, body)
	if err != nil {
		return err
	}

	entries := at(gjson.ParseBytes(answer), a.query.Responses).Array()
	if len(entries) != j-i {
		return connectors.Permanent(fmt.Errorf("the service gave %d answers to %d questions", len(entries), j-i), "correct query.responses")
	}

	for n, entry := range entries {
		if err := a.addReply(entry, batch.Msg(i+n), replies); err != nil {
			refused.Add(i+n, err)
		}
	}

	return nil
}

func (a *queryWriter) post(ctx context.Context, body []byte) ([]byte, error) {
	contentType := "application/json"
	if a.query.Format == "ndjson" && !a.query.PerMessage {
		contentType = "application/x-ndjson"
	}

	body, err := a.compress(body)
	if err != nil {
		return nil, err
	}

	return a.call(ctx, a.query.Method, a.query.Path, cmp.Or(a.query.ContentType, contentType), body)
}

// addReply adds the answer to one question.
func (a *queryWriter) addReply(entry gjson.Result, question *message.Message, replies *message.Batch) error {
	if a.query.Error != "" {
		if reason := at(entry, a.query.Error); reason.Exists() && reason.Type != gjson.Null {
			return a.dataError(fmt.Errorf("the service refused the question: %s", reason))
		}
	}

	value := at(entry, a.query.Value)
	if a.query.Found != "" && at(entry, a.query.Found).Type != gjson.True || !value.Exists() || value.Type == gjson.Null {
		return nil
	}

	answer := value.Raw
	switch {
	case a.query.ParseValue:
		if answer = strings.TrimSpace(value.String()); !jsontext.Valid([]byte(answer)) {
			return a.dataError(fmt.Errorf("the answer is not JSON: %.100q", answer))
		}
	case !a.config.answersAreJSON:
		answer = value.String()
	}

	replies.Append([]byte(answer), question.Ordinal, question.Next)
	return nil
}
