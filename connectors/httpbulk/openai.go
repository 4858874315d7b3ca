package httpbulk

import (
	"encoding/json"
	"maps"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/route"
)

// model has the keys that the endpoints for language models share.
type model struct {
	URL            string         `yaml:"url" names:"nothing" default:"https://api.openai.com/v1" doc:"The URL of the server. One without a path gets /v1."`
	APIKey         string         `yaml:"api_key" secret:"true" doc:"The key to send with each request."`
	Auth           Auth           `yaml:"auth" doc:"Credentials other than api_key."`
	Model          string         `yaml:"model" required:"true" doc:"The name of the model."`
	MaxBytes       route.Bytes    `yaml:"max_request_bytes" default:"10MiB" min:"1" doc:"The largest body."`
	RequestTimeout time.Duration  `yaml:"request_timeout_ms" default:"300000" min:"0s" doc:"The timeout for a request and its response. 0 means no limit."`
	TLS            connectors.TLS `yaml:"tls" doc:"TLS settings."`
}

// config returns the part of an http_bulk configuration that follows from the common keys.
func (m *model) config(scheme string, query *Query) *Config {
	common := service{URL: m.URL, APIKey: m.APIKey, Compression: "none", RequestTimeout: m.RequestTimeout, TLS: m.TLS}
	c := common.config(scheme, "Authorization", "Bearer ")
	if target, err := url.Parse(c.URL); err == nil && strings.Trim(target.Path, "/") == "" {
		c.URL = strings.TrimRight(c.URL, "/") + "/v1"
	}

	c.Auth, c.MaxBytes, c.Query = m.Auth, m.MaxBytes, query
	return c
}

// Embeddings is the endpoint "openai_embeddings".
type Embeddings struct {
	model
	Input      string `yaml:"input" template:"true" required:"true" doc:"A template for the text of a message."`
	Dimensions int    `yaml:"dimensions" min:"1" doc:"The length of the vectors, for models that can shorten them."`

	forLookup bool
}

// Summary implements route.Summarizer.
func (*Embeddings) Summary() string {
	return "Returns the embedding of a text, for the step `lookup` or for `request`. It asks once for a whole batch. Any server with OpenAI's interface will do, such as Ollama, vLLM or llama.cpp."
}

// AnswerLookups prepares the endpoint for the lookup middleware.
func (c *Embeddings) AnswerLookups(int) { c.forLookup = true }

func (*Embeddings) names() map[string]string { return nil }

// Validate reports every mistake in the endpoint.
func (c *Embeddings) Validate(route.Side) (errs []error) {
	if refuseTemplates(route.NewRefuser(&errs), "model", c.Model); len(errs) > 0 {
		return errs
	}

	return validate(c)
}

// Remarks lists settings that have no effect.
func (c *Embeddings) Remarks(route.Side) []string { return remarks(c) }

// TakesBulk implements throttle.BulkTaker.
func (*Embeddings) TakesBulk() bool { return true }

func (c *Embeddings) resolve() *Config {
	envelope := `{"model":` + quoteJSON(c.Model) + `,"input":{requests}`
	if c.Dimensions > 0 {
		envelope += `,"dimensions":` + strconv.Itoa(c.Dimensions)
	}

	bulk := c.config("openai-embeddings", &Query{
		Path: "/embeddings", Method: "POST", Format: "json_array", Request: quoteJSON(c.Input), Envelope: envelope + "}", Responses: "/data", Value: "/embedding",
		position: "index",
	})
	bulk.dialect = openAIDialect{result: "data.0.embedding"}
	bulk.answersAreJSON = c.forLookup
	return bulk
}

// Chat is the endpoint "openai_chat".
type Chat struct {
	model
	Prompt       string         `yaml:"prompt" template:"true" doc:"A template for the user message."`
	System       string         `yaml:"system" template:"true" doc:"A template for the system prompt."`
	Conversation bool           `yaml:"messages_from_payload" default:"false" doc:"The payload is a whole conversation: the API's messages array. It replaces prompt and system."`
	JSON         bool           `yaml:"json" default:"false" doc:"Ask for a JSON object, and refuse the message if the reply isn't one."`
	Options      map[string]any `yaml:"options" template:"literal" names:"nothing" doc:"Other fields of the request, such as temperature and max_tokens."`
	Concurrency  int            `yaml:"concurrency" default:"8" min:"1" doc:"How many requests to send at once. A lookup uses its own concurrency."`

	forLookup bool
}

// Summary implements route.Summarizer.
func (*Chat) Summary() string {
	return "Returns a language model's reply, for the step `lookup` or for `request`. Any server with OpenAI's interface will do, such as Ollama, vLLM or llama.cpp."
}

// AnswerLookups prepares the endpoint for the lookup middleware.
func (c *Chat) AnswerLookups(concurrency int) { c.forLookup, c.Concurrency = true, concurrency }

func (*Chat) names() map[string]string { return nil }

// Validate reports every mistake in the endpoint.
func (c *Chat) Validate(route.Side) (errs []error) {
	if (c.Prompt != "") == c.Conversation {
		errs = append(errs, &route.ConfigError{Field: "prompt", Msg: "or messages_from_payload is needed, and not both", Hint: `prompt: "Summarise: ${payload:text}"`})
	}

	for _, name := range []string{"model", "messages", "stream"} {
		if _, given := c.Options[name]; given {
			errs = append(errs, &route.ConfigError{Field: "options." + name, Msg: "can't be set here", Hint: "use the keys beside options"})
		}
	}

	return append(errs, validate(c)...)
}

// Remarks lists settings that have no effect.
func (c *Chat) Remarks(route.Side) []string {
	if c.Conversation && c.System != "" {
		return append(remarks(c), "system has no effect with messages_from_payload")
	}

	return remarks(c)
}

func (c *Chat) resolve() *Config {
	messages := `[{"role":"user","content":` + quoteJSON(c.Prompt) + `}]`
	if c.System != "" {
		messages = `[{"role":"system","content":` + quoteJSON(c.System) + `},` + messages[1:]
	}

	if c.Conversation {
		messages = "${payload: | raw}"
	}

	options := map[string]any{}
	if c.JSON {
		options["response_format"] = map[string]string{"type": "json_object"}
	}

	maps.Copy(options, c.Options)

	request := `{"model":` + quoteJSON(c.Model) + `,"messages":` + messages
	if len(options) > 0 {
		text, _ := json.Marshal(options) // it comes from YAML
		request += "," + string(text[1:len(text)-1])
	}

	bulk := c.config("openai", &Query{
		Path: "/chat/completions", Method: "POST", Format: "json_array", Request: request + "}", Value: "/choices/0/message/content",
		ParseValue: c.JSON, PerMessage: true, Concurrency: c.Concurrency,
	})
	bulk.dialect = openAIDialect{result: "choices.0.message"}
	bulk.answersAreJSON = c.forLookup
	return bulk
}

// quoteJSON returns a template as a JSON string. Its tokens stay as they are.
func quoteJSON(text string) string { return string(jsontext.AppendString(nil, []byte(text))) }
