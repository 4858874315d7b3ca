package httpbulk

import (
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// service has the keys that the short forms share.
type service struct {
	URL            string         `yaml:"url" names:"nothing" required:"true" doc:"The URL of the server."`
	APIKey         string         `yaml:"api_key" secret:"true" doc:"The key to send with each request."`
	Operation      string         `yaml:"operation" doc:"A template that says what to do with a message, such as ${metadata:postgres.operation}. delete and d delete the document."`
	Compression    string         `yaml:"compression" default:"none" enum:"none|gzip|zstd|lz4" doc:"How to compress bodies."`
	RequestTimeout time.Duration  `yaml:"request_timeout_ms" default:"300000" min:"0s" doc:"The timeout for a request and its response. 0 means no limit."`
	TLS            connectors.TLS `yaml:"tls" doc:"TLS settings."`
}

// config returns the part of an http_bulk configuration that follows from the common keys. name is
// the scheme that may replace http in the URL.
func (s *service) config(name, keyHeader, keyPrefix string) *Config {
	c := &Config{
		URL: s.URL, Operation: s.Operation, Compression: s.Compression, RequestTimeout: s.RequestTimeout, TLS: s.TLS,
		DeleteValues: []string{"delete", "d"}, MaxBytes: 10 << 20, ConnectTimeout: 10 * time.Second,
	}
	for prefix, scheme := range map[string]string{name + "://": "http://", name + "s://": "https://", name + "+https://": "https://"} {
		if rest, ok := strings.CutPrefix(s.URL, prefix); ok {
			c.URL = scheme + rest
		}
	}

	if s.APIKey != "" {
		c.Headers = map[string]string{keyHeader: keyPrefix + s.APIKey}
	}

	return c
}

// resolver is a short form.
type resolver interface {
	resolve() *Config
	names() map[string]string // of collections and fields, by key
}

// validate checks the names, which become part of a path, and the URL.
func validate(r resolver) (errs []error) {
	for key, name := range r.names() {
		if name == "" || name == "." || name == ".." || strings.ContainsAny(name, "/?#&%{}\"\\ $") {
			errs = append(errs, &route.ConfigError{Field: key, Msg: "is not a plain name", Hint: "letters, digits, - and _"})
		}
	}

	return append(errs, r.resolve().Validate(route.Output)...)
}

// Elasticsearch is the endpoint "elasticsearch".
type Elasticsearch struct {
	service
	Index   string `yaml:"index" required:"true" doc:"The index."`
	IDField string `yaml:"id_field" default:"id" doc:"The field that becomes the _id."`
	Mode    string `yaml:"mode" default:"index" enum:"index|update" doc:"index replaces a document. update changes the fields that the message has."`
	Auth    Auth   `yaml:"auth" doc:"Credentials other than api_key."`
}

func (c *Elasticsearch) names() map[string]string {
	return map[string]string{"index": c.Index, "id_field": c.IDField}
}

// Validate reports every mistake in the endpoint.
func (c *Elasticsearch) Validate(route.Side) []error { return validate(c) }

func (c *Elasticsearch) resolve() *Config {
	bulk := c.config("elasticsearch", "Authorization", "ApiKey ")
	bulk.Auth = c.Auth
	path := "/" + c.Index + "/_bulk"
	bulk.Upsert = &Upsert{
		Path: path, Method: "POST", Format: "ndjson", Action: `{"` + c.Mode + `":{"_id":"${payload:` + c.IDField + `}"}}`,
		Result: Result{Items: &ItemResults{Path: "/items", Error: "/" + c.Mode + "/error/reason"}},
	}
	if c.Mode == "update" {
		bulk.Upsert.Document = `{"doc":{document},"doc_as_upsert":true}`
	}

	bulk.Delete = &Delete{
		Path: path, Method: "POST", IDField: c.IDField, MaxIDs: 1000, Line: `{"delete":{"_id":{id}}}`,
		Result: Result{Items: &ItemResults{Path: "/items", Error: "/delete/error/reason"}},
	}
	return bulk
}

// Meilisearch is the endpoint "meilisearch".
type Meilisearch struct {
	service
	Index      string `yaml:"index" required:"true" doc:"The index."`
	PrimaryKey string `yaml:"primary_key" default:"id" doc:"The field with the id of a document."`
}

func (c *Meilisearch) names() map[string]string {
	return map[string]string{"index": c.Index, "primary_key": c.PrimaryKey}
}

// Validate reports every mistake in the endpoint.
func (c *Meilisearch) Validate(route.Side) []error { return validate(c) }

func (c *Meilisearch) resolve() *Config {
	bulk := c.config("meilisearch", "Authorization", "Bearer ")
	bulk.MaxBytes = 90 << 20 // a server takes 100 MB, and each request costs it seconds
	task := Result{Job: &JobResult{
		ID: "/taskUid", Poll: "/tasks/{id}", Status: "/status", Succeeded: []string{"succeeded"}, Failed: []string{"failed", "canceled"},
		Error: "/error/message", Timeout: 5 * time.Minute,
	}}
	path := "/indexes/" + c.Index + "/documents"
	bulk.Upsert = &Upsert{Path: path + "?primaryKey=" + c.PrimaryKey, Method: "POST", Format: "ndjson", Result: task}
	bulk.Delete = &Delete{Path: path + "/delete-batch", Method: "POST", IDField: c.PrimaryKey, MaxIDs: 1000, Result: task}
	return bulk
}

// Qdrant is the endpoint "qdrant".
type Qdrant struct {
	service
	Collection string `yaml:"collection" required:"true" doc:"The collection. Its points have the fields id, vector and payload."`
}

func (c *Qdrant) names() map[string]string { return map[string]string{"collection": c.Collection} }

// Validate reports every mistake in the endpoint.
func (c *Qdrant) Validate(route.Side) []error { return validate(c) }

func (c *Qdrant) resolve() *Config {
	bulk := c.config("qdrant", "api-key", "")
	path := "/collections/" + c.Collection + "/points"
	bulk.Upsert = &Upsert{Path: path + "?wait=true", Method: "PUT", Format: "json_array", Envelope: `{"points":{documents}}`, SplitOnReject: true}
	bulk.Delete = &Delete{Path: path + "/delete?wait=true", Method: "POST", IDField: "id", MaxIDs: 1000, Envelope: `{"points":{ids}}`}
	return bulk
}

// Typesense is the endpoint "typesense".
type Typesense struct {
	service
	Collection string `yaml:"collection" required:"true" doc:"The collection."`
}

func (c *Typesense) names() map[string]string { return map[string]string{"collection": c.Collection} }

// Validate reports every mistake in the endpoint.
func (c *Typesense) Validate(route.Side) []error { return validate(c) }

func (c *Typesense) resolve() *Config {
	bulk := c.config("typesense", "X-TYPESENSE-API-KEY", "")
	path := "/collections/" + c.Collection + "/documents"
	bulk.Upsert = &Upsert{
		Path: path + "/import?action=upsert", Method: "POST", Format: "ndjson", ContentType: "text/plain",
		Result: Result{Lines: &LineResults{Success: "/success", Error: "/error"}},
	}
	bulk.Delete = &Delete{Path: path + "?filter_by=id:[{ids}]", Method: "DELETE", IDField: "id", MaxIDs: 100}
	return bulk
}

// ShortTypes are the types of the short forms.
func ShortTypes() []connectors.Type {
	resolve := func(config any) *Config { return config.(resolver).resolve() }
	chat := newType("openai_chat", func() any { return new(Chat) }, resolve, `openai_chat: {model: m, prompt: "${payload:text}"}`)
	chat.Reserved = []string{"cancel_from", "messages_per_request", "stream_to"}

	meilisearch := newType("meilisearch", func() any { return new(Meilisearch) }, resolve, `meilisearch: {url: "http://h:7700", index: i}`)
	meilisearch.Reserved = []string{
		"checkpoint_store", "connect_timeout_ms=10000", "cursor_id", "delete_values", "fields", "max_polling_interval_ms", "max_request_bytes", "polling_interval_ms=1000",
	}

	qdrant := newType("qdrant", func() any { return new(Qdrant) }, resolve, `qdrant: {url: "http://h:6333", collection: c}`)
	qdrant.Reserved = []string{"checkpoint_store", "cursor_id", "wait=true"}

	return []connectors.Type{
		chat, meilisearch, qdrant,
		newType("elasticsearch", func() any { return new(Elasticsearch) }, resolve, `elasticsearch: {url: "http://h:9200", index: i}`),
		newType("openai_embeddings", func() any { return new(Embeddings) }, resolve, `openai_embeddings: {model: m, input: "${payload:text}"}`),
		newType("typesense", func() any { return new(Typesense) }, resolve, `typesense: {url: "http://h:8108", collection: c}`),
	}
}
