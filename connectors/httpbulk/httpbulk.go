// Package httpbulk is the "http_bulk" endpoint: services that take many JSON documents in one HTTP
// request, mainly search engines, and APIs that list them page by page. The endpoints "elasticsearch", "meilisearch", "qdrant" and
// "typesense" are the same with the requests filled in.
//
// With read.since, one reading of a list is a pass. The position has its cursor, its mark and the newest time so far.
// The mark moves at the end of a pass, to the lesser of that time and the Date of the first answer. Otherwise a later
// page could carry it past a change on an earlier one. Passes overlap, so the position between two has checksums of
// the newest records.
package httpbulk

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/dial/httplogin"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint as written in a spec.
type Config struct {
	URL     string            `yaml:"url" names:"nothing" reference:"true" required:"true" doc:"The URL of the service. Request paths are appended to it. A user and password in it are sent with basic authentication. It may be a reference to a secret, or have one. An input adds its query to each request."`
	Headers map[string]string `yaml:"headers" secret:"true" doc:"Headers of each request, for example Authorization."`
	Auth    Auth              `yaml:"auth" doc:"Credentials that headers can't express."`

	Read         *Read       `yaml:"read" doc:"Input: the request that reads a page of records."`
	Upsert       *Upsert     `yaml:"upsert" doc:"The request that writes documents."`
	Delete       *Delete     `yaml:"delete" doc:"The request that deletes documents."`
	Query        *Query      `yaml:"query" doc:"The request for the lookup step. Use it instead of upsert and delete."`
	Operation    string      `yaml:"operation" template:"true" doc:"A template that says what to do with a message, such as ${metadata:postgres.operation}. Without it, each message is a document to write."`
	DeleteValues []string    `yaml:"delete_values" default:"delete,d" doc:"The operations that delete."`
	MaxBytes     route.Bytes `yaml:"max_request_bytes" default:"10MiB" min:"1" doc:"The largest body. A larger batch is sent as several requests."`
	Compression  string      `yaml:"compression" default:"none" enum:"none|gzip|zstd|lz4" doc:"How to compress bodies. Meilisearch and Elasticsearch accept gzip only."`

	BadRecordStatuses []int `yaml:"bad_record_statuses" doc:"Statuses of a request that always mean a bad record, such as [500]. The request is split, and a record that fails alone is refused."`

	RequestTimeout time.Duration  `yaml:"request_timeout_ms" default:"300000" min:"0s" doc:"The timeout for a request and its response. 0 means no limit."`
	ConnectTimeout time.Duration  `yaml:"connect_timeout_ms" default:"10000" min:"1ms" doc:"Timeout of one attempt to connect."`
	TLS            connectors.TLS `yaml:"tls" doc:"TLS settings."`

	answersAreJSON bool // else JSON strings become plain text

	// Only the short forms set these.
	dialect            dialect
	target             target
	username, password string
	requests           changeRequests
	onTruncate         string
	// deleteOnePath deletes an id that isn't safe in the filter of Delete.Path.
	deleteOnePath string
}

// Auth configures authentication with the service.
type Auth = httplogin.Auth

// OAuth2 describes a client of an OAuth2 server.
type OAuth2 = httplogin.OAuth2

// SigV4 describes credentials of AWS.
type SigV4 = httplogin.SigV4

// Upsert is the request that writes documents.
type Upsert struct {
	Path          string `yaml:"path" names:"nothing" required:"true" doc:"Path and query."`
	Method        string `yaml:"method" default:"POST" doc:"The HTTP method."`
	Format        string `yaml:"format" default:"ndjson" enum:"ndjson|json_array" doc:"One document per line, or one JSON array."`
	ContentType   string `yaml:"content_type" doc:"The default is application/x-ndjson or application/json."`
	Action        string `yaml:"action" template:"true" doc:"A template for a line before each document. It needs format: ndjson."`
	Envelope      string `yaml:"envelope" doc:"A template for the body. {documents} is replaced by the array. It needs format: json_array."`
	Document      string `yaml:"document" template:"true" doc:"A template that wraps each document. {document} is replaced by the document."`
	Result        Result `yaml:"result" doc:"How to read the result for each document. Without it, the HTTP status applies to all. A web page is no success, unless headers has Accept: text/html."`
	SplitOnReject bool   `yaml:"split_on_reject" default:"false" doc:"400, 409, 422 and a failed job always mean bad documents. Without it, the route waits if the service refuses all of several documents."`
}

// Delete is the request that deletes documents.
type Delete struct {
	Path     string `yaml:"path" names:"nothing" required:"true" doc:"Path and query. The ids, separated by commas, replace {ids}. Otherwise they are in the body. In the path, an id with a comma, * or ../ is refused."`
	Method   string `yaml:"method" default:"POST" doc:"The HTTP method."`
	IDField  string `yaml:"id_field" default:"id" doc:"The field with the id, such as id or key.id. A retry also uses it to keep the order of each document."`
	MaxIDs   int    `yaml:"max_ids" default:"1000" min:"1" doc:"Maximum number of ids in one request."`
	Envelope string `yaml:"envelope" doc:"A template for the body. {ids} is replaced by the array of ids."`
	Line     string `yaml:"line" doc:"Send this line for each id instead of an array. {id} is replaced by the id as JSON. If the path has {ids}, this formats each id there."`
	Result   Result `yaml:"result" doc:"As for upsert."`
}

// Result says how to read an answer. At most one field is set.
type Result struct {
	Lines *LineResults `yaml:"lines" doc:"The answer has a JSON line for each document."`
	Items *ItemResults `yaml:"items" doc:"The answer has an array with an entry for each document."`
	Job   *JobResult   `yaml:"job" doc:"The service writes later. The answer names a job to wait for."`
}

// LineResults are JSON pointers into each line.
type LineResults struct {
	Success string `yaml:"success" required:"true" doc:"Path of a value that is true or false."`
	Error   string `yaml:"error" doc:"Path of the reason."`
}

// ItemResults are JSON pointers.
type ItemResults struct {
	Path  string `yaml:"path" names:"nothing" doc:"Path of the array. The default is the whole answer."`
	Error string `yaml:"error" required:"true" doc:"Path of the error within an entry. Entries without it succeeded."`
}

// JobResult describes a job of the service.
type JobResult struct {
	ID        string        `yaml:"id" required:"true" doc:"Path of the id of the job."`
	Poll      string        `yaml:"poll" required:"true" doc:"The path to poll for the job's status. The job's id replaces {id}."`
	Status    string        `yaml:"status" required:"true" doc:"Path of the state."`
	Succeeded []string      `yaml:"succeeded" required:"true" doc:"The states that mean success."`
	Failed    []string      `yaml:"failed" required:"true" doc:"The states that mean failure. Any other state means that the job is still running."`
	Error     string        `yaml:"error" doc:"Path of the reason."`
	Timeout   time.Duration `yaml:"timeout_ms" default:"300000" min:"1ms" doc:"How long to wait for a job."`
}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "The input reads the JSON records of an API page by page, see [Fetch from an API](../../../guides/fetch-api.md).\n\n" +
		"The output writes JSON documents to a service that takes many at a time, such as a search engine. For some services there are shorter forms: " +
		"`elasticsearch` (also for OpenSearch), `meilisearch`, `qdrant` and `typesense`.\n\n" +
		failureSummary + "\n\n" +
		"An unknown 400, 409, 422 or failed job may blame a document or the service. The request is split, and a record is bad if it fails while others pass, " +
		"or if it is alone in its batch. 404 and 410 count the same if `delete.path` names the document. Without `delete`, a retry repeats all later documents " +
		"of its request."
}

// failureSummary is part of the summary of each endpoint that writes documents.
const failureSummary = "A message whose payload isn't a JSON object is refused, as is a document that the service refuses. " +
	"If the service is in trouble, the route waits. The changes of each document keep their order. See [search engines](../../../guides/search.md)."

// Validate reports every mistake in the endpoint.
func (c *Config) Validate(side route.Side) (errs []error) {
	refuse := route.NewRefuser(&errs)
	target, err := httpclient.ParseTarget(c.URL, c.TLS)
	refuse(err != nil, "url", "is not a URL of a service", "such as https://search.example.com")
	refuse(err == nil && target.Scheme == "http" && c.TLS.Required, "url", "begins with http://, but tls.required is set", "https://, or remove tls.required")
	for name, value := range c.Headers {
		refuse(!httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value), "headers", "a name or a value cannot be a header", "no spaces in names, and no line breaks")
		refuseTemplates(refuse, "headers."+name, value)
	}

	httplogin.Validate(refuse, c.Auth)
	c.validateSide(refuse, side)
	refuse(side == route.Output && c.Upsert == nil && c.Query == nil, "upsert", "is missing", "upsert: {path: /documents}")
	refuse(c.Query != nil && (c.Upsert != nil || c.Delete != nil || c.Operation != ""), "query", "only answers requests and writes nothing", "remove upsert, delete and operation, or use two endpoints")
	if c.Query != nil {
		c.Query.validate(refuse)
	}

	if c.Upsert != nil {
		c.Upsert.validate(refuse)
	}

	if c.Delete != nil {
		c.Delete.validate(refuse)
	}

	validateTemplate(refuse, "operation", c.Operation)
	refuseTemplates(refuse, "url", c.URL)
	httpclient.ValidateBadRecordStatuses(refuse, c.BadRecordStatuses)

	return append(errs, c.TLS.Validate()...)
}

func validateTemplate(refuse route.Refuser, field, text string) {
	_, err := route.CompileTemplate(text)
	refuse(err != nil, field, fmt.Sprint(err), "")
}

// refuseTemplates refuses a template in settings that apply to a whole request. It takes pairs of a key and
// its value. The error doesn't quote the value, which may have a secret.
func refuseTemplates(refuse route.Refuser, settings ...string) {
	for pair := range slices.Chunk(settings, 2) {
		refuse(destination.RefuseTemplate(pair[0], pair[1]) != nil, pair[0], "takes no template, because a request has many messages", "use a fixed value, or a switch with several outputs")
	}
}

// Remarks lists settings that have no effect.
func (c *Config) Remarks(route.Side) []string {
	remarks := c.credentialRemarks("the header Authorization")
	remark := func(applies bool, text string) {
		if applies {
			remarks = append(remarks, text)
		}
	}

	const example = ` (such as "${metadata:postgres.operation}")`
	remark(c.Operation == "" && c.Delete != nil, "delete has no effect without operation"+example)
	remark(c.Operation == "" && len(c.DeleteValues) > 0 && !slices.Equal(c.DeleteValues, defaultDeleteValues), "delete_values has no effect without operation"+example)

	remark(c.Read != nil && c.Read.Since == nil && c.Read.has(sinceMark), "{since} is sent as it is without read.since")

	if q := c.Query; q != nil {
		remark(q.PerMessage && q.MaxMessages > 1, "query.max_messages has no effect with per_message")
		remark(!q.PerMessage && q.Concurrency != defaultConcurrency, "query.concurrency has no effect without per_message")
	}

	return remarks
}

// These are the defaults of delete_values, query.concurrency and max_request_bytes.
var defaultDeleteValues = []string{"delete", "d"}

const (
	defaultConcurrency = 8
	defaultMaxBytes    = 10 << 20
)

// credentialRemarks lists credentials that others replace. header is the setting that gives the header Authorization.
func (c *Config) credentialRemarks(header string) (remarks []string) {
	if httplogin.IsSet(c.Auth) && c.hasAuthorizationHeader() {
		remarks = append(remarks, header+" has no effect with auth")
	}

	if target, err := httpclient.ParseTarget(c.URL, c.TLS); err == nil && target.User != nil && c.hasAuthorization() {
		remarks = append(remarks, "the user in url has no effect with auth or "+header)
	}

	return remarks
}

func (u *Upsert) validate(refuse route.Refuser) {
	isArray := u.Format == "json_array"
	refuse(!strings.HasPrefix(u.Path, "/"), "upsert.path", "does not begin with /", "")
	refuse(!httpguts.ValidHeaderFieldName(u.Method), "upsert.method", "is not a method", "such as PUT")
	refuse(isArray && u.Action != "", "upsert.action", "needs a line for each document", "format: ndjson")
	refuse(!isArray && u.Envelope != "", "upsert.envelope", "needs an array", "format: json_array")
	refuse(u.Envelope != "" && strings.Count(u.Envelope, "{documents}") != 1, "upsert.envelope", "must have {documents} once", `{"items": {documents}}`)
	refuse(u.Document != "" && strings.Count(u.Document, "{document}") != 1, "upsert.document", "must have {document} once", `{"doc": {document}}`)
	refuseTemplates(refuse, "upsert.path", u.Path, "upsert.envelope", u.Envelope)
	validateTemplate(refuse, "upsert.action", u.Action)
	validateTemplate(refuse, "upsert.document", u.Document)

	u.Result.validate("upsert.result", refuse)
}

func (d *Delete) validate(refuse route.Refuser) {
	refuse(!strings.HasPrefix(d.Path, "/"), "delete.path", "does not begin with /", "")
	refuse(!httpguts.ValidHeaderFieldName(d.Method), "delete.method", "is not a method", "such as DELETE")
	refuse(d.Envelope != "" && strings.Count(d.Envelope, "{ids}") != 1, "delete.envelope", "must have {ids} once", `{"points": {ids}}`)
	refuse(d.Envelope != "" && (d.Line != "" || d.idsInPath()), "delete.envelope", "is for an array of ids in the body", "remove it, or line and the {ids} in path")
	refuse(d.Line != "" && strings.Count(d.Line, "{id}") != 1, "delete.line", "must have {id} once", `{"delete": {"_id": {id}}}`)
	refuseTemplates(refuse, "delete.path", d.Path, "delete.envelope", d.Envelope, "delete.line", d.Line, "delete.id_field", d.IDField)
	d.Result.validate("delete.result", refuse)
}

func (d *Delete) idsInPath() bool { return strings.Contains(d.Path, "{ids}") }

func (r *Result) isSet() bool { return r.Lines != nil || r.Items != nil || r.Job != nil }

func (r *Result) validate(field string, refuse route.Refuser) {
	count := 0
	for _, isSet := range []bool{r.Lines != nil, r.Items != nil, r.Job != nil} {
		if isSet {
			count++
		}
	}

	refuse(count > 1, field, "has more than one form", "keep lines, items or job")
	refuse(r.Job != nil && strings.Count(r.Job.Poll, "{id}") != 1, field+".job.poll", "must have {id} once", "/tasks/{id}")
}

// TakesBulk implements throttle.BulkTaker.
func (c *Config) TakesBulk() bool { return c.Query == nil || !c.Query.PerMessage }

func (c *Config) capabilities() route.SinkCapabilities {
	if c.Query != nil {
		return route.SinkCapabilities{Answers: true, OnlyAnswers: true, Durable: true, Locality: route.Shared, Why: "it only answers requests and stores nothing"}
	}

	return route.SinkCapabilities{Durable: true, Locality: route.Shared, Why: "a repeated document replaces itself only if it has an id"}
}

// newType returns the type of an endpoint that has the requests of Config.
func newType(name string, newConfig func() any, resolve func(config any) *Config, example string) connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      name,
			NewConfig: newConfig,
			Outputs:   []route.Example{{YAML: example}},
			Sink:      func(config any) route.SinkCapabilities { return resolve(config).capabilities() },
		},
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			sink, err := newSink(name, resolve(config), site.Spec)
			if err != nil {
				return nil, connectors.Permanent(fmt.Errorf("route %s: %s: %w", site.Spec.Name, name, err), "")
			}

			return sink, nil
		},
	}
}

// Type is the type of http_bulk.
func Type() connectors.Type {
	t := newType("http_bulk", func() any { return new(Config) }, func(config any) *Config { return config.(*Config) },
		`http_bulk: {url: "https://h", upsert: {path: /documents, format: json_array}}`)
	t.Inputs = []route.Example{{YAML: `http_bulk: {url: "https://h", read: {path: /orders, cursor: {link: true}}}`}}
	t.Source = func(config any) route.SourceCapabilities { return config.(*Config).Read.capabilities() }
	t.NewSource = newSource
	t.Manual = connectors.Manual{Guide: "search.md", TestedAgainst: "OpenSearch 3.5, Meilisearch 1.5, and stand-ins for other services"}
	return t
}
