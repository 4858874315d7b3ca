package httpbulk

import (
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/dial/httplogin"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/route"
)

// service has the keys that the short forms share.
type service struct {
	URL            string         `yaml:"url" names:"nothing" reference:"true" required:"true" doc:"The URL of the server. A user and password in it are sent with basic authentication."`
	APIKey         string         `yaml:"api_key" secret:"true" doc:"The key to send with each request."`
	Operation      string         `yaml:"operation" template:"true" doc:"A template that says what to do with a message, such as ${metadata:postgres.operation}. delete and d delete the document. Set it for the changes of a database, so that updates also keep unchanged large values and follow changed ids."`
	OnTruncate     string         `yaml:"on_truncate" enum:"fail|delete|ignore" doc:"With operation: what a truncate of the input does. fail: it is a bad record. delete: delete all documents, also those of other writers. ignore: nothing. Unset, it fails, and the route warns of that at its start."`
	Compression    string         `yaml:"compression" default:"none" enum:"none|gzip|zstd|lz4" doc:"How to compress bodies."`
	RequestTimeout time.Duration  `yaml:"request_timeout_ms" default:"300000" min:"0s" doc:"The timeout for a request and its response. 0 means no limit."`
	TLS            connectors.TLS `yaml:"tls" doc:"TLS settings."`
}

// TakesBulk implements throttle.BulkTaker.
func (*service) TakesBulk() bool { return true }

// config returns the part of an http_bulk configuration that follows from the common keys. name is
// the scheme that may replace http in the URL.
func (s *service) config(name, keyHeader, keyPrefix string) *Config {
	c := &Config{
		URL: s.URL, Operation: s.Operation, Compression: s.Compression, RequestTimeout: s.RequestTimeout, TLS: s.TLS,
		DeleteValues: defaultDeleteValues, MaxBytes: defaultMaxBytes, ConnectTimeout: 10 * time.Second, onTruncate: s.OnTruncate,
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
	names() map[string]string // of fields, by key
}

// validate checks the names, which become part of a path, and the URL.
func validate(r resolver) (errs []error) {
	refuse, bulk := route.NewRefuser(&errs), r.resolve()
	for key, name := range r.names() {
		refuse(!isFixedName(name), key, "is not a plain name", "letters, digits, - and _")
	}

	if target := bulk.target; target.isTemplate() {
		if _, err := target.compile(); err != nil {
			errs = append(errs, err)
		}
	} else if target.setting != "" {
		refuse(!isFixedName(target.text), target.setting, "is not a plain name", "letters, digits, - and _, or a template such as logs-${payload:app}")
	}

	refuse(bulk.onTruncate != "" && bulk.Operation == "", "on_truncate", "needs operation", `such as operation: "${metadata:postgres.operation}"`)
	refuse(bulk.onTruncate == "delete" && len(bulk.target.fields()) > 0, "on_truncate",
		"can't delete, because a truncate has no fields for the template in "+bulk.target.setting, "use a switch with fixed names, or "+remedy.IgnoreTruncates)

	if len(errs) > 0 {
		return errs // the paths that have the names would be wrong too
	}

	return bulk.Validate(route.Output)
}

func isFixedName(name string) bool {
	return name != "" && name != "." && name != ".." && !strings.ContainsAny(name, "/?#&%{}\"\\ $")
}

func remarks(r resolver) []string {
	bulk := r.resolve()
	remarks := bulk.credentialRemarks("api_key")
	if target := bulk.target; target.setting != "" && !target.isTemplate() && target.most != defaultMaxDestinations {
		remarks = append(remarks, "max_destinations has no effect without a template in "+target.setting)
	}

	return remarks
}

// Elasticsearch is the endpoint "elasticsearch".
type Elasticsearch struct {
	service
	Username        string `yaml:"username" doc:"The user to log in as, instead of the one in url."`
	Password        string `yaml:"password" secret:"true" doc:"The password, instead of the one in url. Special characters need no escapes."`
	Index           string `yaml:"index" template:"true" required:"true" doc:"The index, or a template such as logs-${payload:app}."`
	MaxDestinations int    `yaml:"max_destinations" default:"1000" min:"0" doc:"With a template in index: how many different names a node writes to. Records with further names are refused. 0 means no limit."`
	IDField         string `yaml:"id_field" default:"id" doc:"The field that becomes the _id."`
	Mode            string `yaml:"mode" default:"index" enum:"index|update" doc:"index replaces a document. update changes the fields that the message has."`
	Auth            Auth   `yaml:"auth" doc:"Credentials other than api_key and username."`
}

// Summary implements route.Summarizer.
func (*Elasticsearch) Summary() string {
	return "Writes and deletes documents in Elasticsearch or OpenSearch.\n\n" + failureSummary + "\n\n" +
		"A failure of the ingest processors `fail` and `script` makes a bad record, despite its 5xx. So does a template that gives a hidden index, such as " +
		"`.security`. A delete from a missing index counts as done."
}

func (c *Elasticsearch) names() map[string]string { return map[string]string{"id_field": c.IDField} }

// Validate reports every mistake in the endpoint.
func (c *Elasticsearch) Validate(route.Side) (errs []error) {
	refuse := route.NewRefuser(&errs)
	target, err := httpclient.ParseTarget(c.resolve().URL, c.TLS)
	hasUser := c.Username != "" || err != nil || target.User != nil

	refuse(c.Password != "" && !hasUser, "password", "needs a user", "set username")
	refuse(strings.Contains(c.Username, ":"), "username", "has a colon, which basic authentication can't send", "put the password into password")
	refuse(c.Username+c.Password != "" && (c.APIKey != "" || httplogin.IsSet(c.Auth)), "username", "is a second kind of credentials", "keep username and password, api_key, or auth")
	refuseTemplates(refuse, "username", c.Username)

	return append(errs, validate(c)...)
}

// Remarks lists settings that have no effect.
func (c *Elasticsearch) Remarks(route.Side) []string { return remarks(c) }

func (c *Elasticsearch) resolve() *Config {
	bulk := c.config("elasticsearch", "Authorization", "ApiKey ")
	bulk.Auth, bulk.username, bulk.password = c.Auth, c.Username, c.Password
	bulk.dialect, bulk.target = elasticsearchDialect{}, target{"index", c.Index, elasticsearchNames, c.MaxDestinations}

	index := "/" + bulk.target.inPath()
	path := index + "/_bulk"
	bulk.Upsert = c.upsert(path, c.Mode)
	bulk.Delete = &Delete{
		Path: path, Method: "POST", IDField: c.IDField, MaxIDs: 1000, Line: `{"delete":{"_id":{id}}}`,
		Result: Result{Items: &ItemResults{Path: "/items", Error: "/delete/error/reason"}},
	}
	bulk.requests = changeRequests{
		merge: c.upsert(path, "update"), mergesObjects: c.Mode != "update", created: `"result":"created"`, readPath: index + "/_doc/", source: "/_source",
		truncate: []frame{
			{method: "POST", path: index + "/_refresh?ignore_unavailable=true"}, // a query doesn't see the latest writes
			{method: "POST", path: index + "/_delete_by_query?ignore_unavailable=true", head: `{"query":{"match_all":{}}}`},
		},
	}

	return bulk
}

func (c *Elasticsearch) upsert(path, mode string) *Upsert {
	upsert := &Upsert{
		Path: path, Method: "POST", Format: "ndjson", Action: `{"` + mode + `":{"_id":"${payload:` + c.IDField + `}"}}`,
		Result: Result{Items: &ItemResults{Path: "/items", Error: "/" + mode + "/error/reason"}},
	}
	if mode == "update" {
		upsert.Document = `{"doc":{document},"doc_as_upsert":true}`
	}

	return upsert
}

// Meilisearch is the endpoint "meilisearch".
type Meilisearch struct {
	service
	Index           string `yaml:"index" template:"true" required:"true" doc:"The index, or a template such as books-${payload:language}."`
	MaxDestinations int    `yaml:"max_destinations" default:"1000" min:"0" doc:"With a template in index: how many different names a node writes to. Records with further names are refused. 0 means no limit."`
	PrimaryKey      string `yaml:"primary_key" default:"id" doc:"The field with the id of a document."`
}

// Summary implements route.Summarizer.
func (*Meilisearch) Summary() string {
	return "Writes and deletes documents in Meilisearch. It waits for each task: five minutes, or `request_timeout_ms` if that is longer.\n\n" + failureSummary
}

func (c *Meilisearch) names() map[string]string {
	return map[string]string{"primary_key": c.PrimaryKey}
}

// Validate reports every mistake in the endpoint.
func (c *Meilisearch) Validate(route.Side) []error { return validate(c) }

// Remarks lists settings that have no effect.
func (c *Meilisearch) Remarks(route.Side) []string { return remarks(c) }

func (c *Meilisearch) resolve() *Config {
	bulk := c.config("meilisearch", "Authorization", "Bearer ")
	bulk.MaxBytes = 90 << 20 // a server takes 100 MB, and each request costs it seconds
	bulk.dialect, bulk.target = meilisearchDialect{}, target{"index", c.Index, meilisearchNames, c.MaxDestinations}

	task := Result{Job: &JobResult{
		ID: "/taskUid", Poll: "/tasks/{id}", Status: "/status", Succeeded: []string{"succeeded"}, Failed: []string{"failed", "canceled"},
		Error: "/error/message", Timeout: max(5*time.Minute, c.RequestTimeout),
	}}
	path := "/indexes/" + bulk.target.inPath() + "/documents"
	bulk.Upsert = &Upsert{Path: path + "?primaryKey=" + c.PrimaryKey, Method: "POST", Format: "ndjson", Result: task}
	bulk.Delete = &Delete{Path: path + "/delete-batch", Method: "POST", IDField: c.PrimaryKey, MaxIDs: 1000, Result: task}

	merge := *bulk.Upsert
	merge.Method = "PUT"
	bulk.requests = changeRequests{merge: &merge, readPath: path + "/", truncate: []frame{{method: "DELETE", path: path, result: task}}}

	return bulk
}

// Qdrant is the endpoint "qdrant".
type Qdrant struct {
	service
	Collection      string `yaml:"collection" template:"true" required:"true" doc:"The collection, or a template such as docs-${payload:payload.tenant}. Its points have the fields id, vector and payload."`
	MaxDestinations int    `yaml:"max_destinations" default:"1000" min:"0" doc:"With a template in collection: how many different names a node writes to. Records with further names are refused. 0 means no limit."`
}

// Summary implements route.Summarizer.
func (*Qdrant) Summary() string {
	return "Writes and deletes points in a collection of Qdrant, which must exist.\n\n" + failureSummary
}

func (*Qdrant) names() map[string]string { return nil }

// Validate reports every mistake in the endpoint.
func (c *Qdrant) Validate(route.Side) []error { return validate(c) }

// Remarks lists settings that have no effect.
func (c *Qdrant) Remarks(route.Side) []string { return remarks(c) }

func (c *Qdrant) resolve() *Config {
	bulk := c.config("qdrant", "api-key", "")
	bulk.dialect, bulk.target = qdrantDialect{}, target{"collection", c.Collection, collectionNames, c.MaxDestinations}

	path := "/collections/" + bulk.target.inPath() + "/points"
	bulk.Upsert = &Upsert{Path: path + "?wait=true", Method: "PUT", Format: "json_array", Envelope: `{"points":{documents}}`}
	bulk.Delete = &Delete{Path: path + "/delete?wait=true", Method: "POST", IDField: "id", MaxIDs: 1000, Envelope: `{"points":{ids}}`}
	bulk.requests = changeRequests{readPath: path + "/", truncate: []frame{{method: "POST", path: bulk.Delete.Path, head: `{"filter":{}}`}}}

	return bulk
}

// Typesense is the endpoint "typesense".
type Typesense struct {
	service
	Collection      string `yaml:"collection" template:"true" required:"true" doc:"The collection, or a template such as books-${payload:language}."`
	MaxDestinations int    `yaml:"max_destinations" default:"1000" min:"0" doc:"With a template in collection: how many different names a node writes to. Records with further names are refused. 0 means no limit."`
}

// Summary implements route.Summarizer.
func (*Typesense) Summary() string {
	return "Writes and deletes documents in a collection of Typesense, which must exist.\n\n" + failureSummary
}

func (*Typesense) names() map[string]string { return nil }

// Validate reports every mistake in the endpoint.
func (c *Typesense) Validate(route.Side) []error { return validate(c) }

// Remarks lists settings that have no effect.
func (c *Typesense) Remarks(route.Side) []string { return remarks(c) }

func (c *Typesense) resolve() *Config {
	bulk := c.config("typesense", "X-TYPESENSE-API-KEY", "")
	bulk.dialect, bulk.target = typesenseDialect{}, target{"collection", c.Collection, collectionNames, c.MaxDestinations}

	path := "/collections/" + bulk.target.inPath() + "/documents"
	bulk.Upsert = &Upsert{
		Path: path + "/import?action=upsert", Method: "POST", Format: "ndjson", ContentType: "text/plain",
		Result: Result{Lines: &LineResults{Success: "/success", Error: "/error"}},
	}
	bulk.Delete = &Delete{Path: path + "?filter_by=id:[{ids}]", Method: "DELETE", IDField: "id", MaxIDs: 100}
	bulk.deleteOnePath = path + "/{ids}?ignore_not_found=true" // in a filter, * means all documents

	merge := *bulk.Upsert
	merge.Path = path + "/import?action=emplace"
	bulk.requests = changeRequests{merge: &merge, mergesObjects: true, readPath: path + "/", truncate: []frame{{method: "DELETE", path: path + "?truncate=true"}}}

	return bulk
}

// ShortTypes are the types of the short forms.
func ShortTypes() []connectors.Type {
	resolve := func(config any) *Config { return config.(resolver).resolve() }
	chat := newType("openai_chat", func() any { return new(Chat) }, resolve, `openai_chat: {model: m, prompt: "${payload:text}"}`)
	chat.Reserved = []string{"cancel_from", "messages_per_request", "stream_to"}
	embeddings := newType("openai_embeddings", func() any { return new(Embeddings) }, resolve, `openai_embeddings: {model: m, input: "${payload:text}"}`)

	const callers = `http: {url: "127.0.0.1:8080"}`
	chat.Outputs[0].OtherSide, embeddings.Outputs[0].OtherSide = callers, callers

	meilisearch := newType("meilisearch", func() any { return new(Meilisearch) }, resolve, `meilisearch: {url: "http://h:7700", index: i}`)
	meilisearch.Reserved = []string{
		"checkpoint_store", "connect_timeout_ms=10000", "cursor_id", "delete_values", "fields", "max_polling_interval_ms", "max_request_bytes", "polling_interval_ms=1000",
	}

	qdrant := newType("qdrant", func() any { return new(Qdrant) }, resolve, `qdrant: {url: "http://h:6333", collection: c}`)
	qdrant.Reserved = []string{"checkpoint_store", "cursor_id", "wait=true"}

	elasticsearch := newType("elasticsearch", func() any { return new(Elasticsearch) }, resolve, `elasticsearch: {url: "http://h:9200", index: i}`)
	typesense := newType("typesense", func() any { return new(Typesense) }, resolve, `typesense: {url: "http://h:8108", collection: c}`)

	const standIn = "a stand-in that follows the documentation of the service, not against the real one"
	chat.Manual = connectors.Manual{TestedAgainst: standIn}
	embeddings.Manual = connectors.Manual{TestedAgainst: standIn}
	meilisearch.Manual = connectors.Manual{Guide: "search.md", TestedAgainst: "Meilisearch 1.5"}
	qdrant.Manual = connectors.Manual{Guide: "search.md", TestedAgainst: standIn}
	elasticsearch.Manual = connectors.Manual{Guide: "search.md", TestedAgainst: "OpenSearch 3.5 with its security plugin, not against Elasticsearch itself"}
	typesense.Manual = connectors.Manual{Guide: "search.md", TestedAgainst: standIn}

	return []connectors.Type{chat, embeddings, meilisearch, qdrant, elasticsearch, typesense}
}
