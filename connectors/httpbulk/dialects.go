package httpbulk

import (
	"net/http"
	"slices"
	"strings"

	"github.com/tidwall/gjson"
)

// verdict is what an answer means for the records of a request.
type verdict int

const (
	notUnderstood verdict = iota
	succeeded
	serviceFault
	recordFault
	eitherFault // the record is bad if it fails alone while others pass
)

// dialect knows the answers of a service.
type dialect interface {
	// judgeAnswer judges a request as a whole.
	judgeAnswer(status int, answer gjson.Result) verdict
	// judgeItem judges the result of one document. hasFailed is what the configured pointers say.
	judgeItem(item gjson.Result, hasFailed bool) verdict
	// judgeFailedJob judges a job that has ended without success.
	judgeFailedJob(job gjson.Result, isDelete bool) verdict
}

// plainHTTP is the dialect of an unknown service, and the default of the others.
type plainHTTP struct {
	blamesDocuments bool // split_on_reject
	badStatuses     []int
}

func plainDialect(c *Config) plainHTTP {
	return plainHTTP{blamesDocuments: c.Upsert != nil && c.Upsert.SplitOnReject, badStatuses: c.BadRecordStatuses}
}

func (d plainHTTP) judgeAnswer(status int, _ gjson.Result) verdict {
	if slices.Contains(d.badStatuses, status) {
		return recordFault
	}

	switch status {
	case http.StatusRequestEntityTooLarge:
		return recordFault
	case http.StatusRequestURITooLong, http.StatusRequestHeaderFieldsTooLarge:
		return eitherFault
	case http.StatusBadRequest, http.StatusConflict, http.StatusUnprocessableEntity:
		return d.rejection()
	}

	if isSuccess(status) {
		return succeeded
	}

	return serviceFault
}

func (d plainHTTP) judgeFailedJob(gjson.Result, bool) verdict { return d.rejection() }

// rejectionOf judges a status that a record or the service may cause.
func (d plainHTTP) rejectionOf(status int) verdict {
	if slices.Contains(d.badStatuses, status) {
		return recordFault
	}

	return eitherFault
}

func (d plainHTTP) rejection() verdict {
	if d.blamesDocuments {
		return recordFault
	}

	return eitherFault
}

// judgeItem knows the items of Elasticsearch, because http_bulk is often used with its bulk API.
func (plainHTTP) judgeItem(item gjson.Result, hasFailed bool) verdict {
	action, outcome := bulkOutcome(item)
	if action == "" && !hasFailed {
		return succeeded
	}

	status, failure := int(outcome.Get("status").Int()), outcome.Get("error")
	if status == 0 {
		status = int(outcome.Get("code").Int())
	}

	// A missing document is deleted already. So are those of a missing index, which only a write would create.
	isAbsent := action == "delete" && status == http.StatusNotFound
	if !hasFailed && !isPresent(failure) && (status < http.StatusMultipleChoices || isAbsent) {
		return succeeded
	}

	switch kind := failure.Get("type").Str; {
	case isAbsent && kind == "index_not_found_exception":
		return succeeded
	case slices.Contains(pipelineRefusals, kind):
		return recordFault
	case isIndexTrouble(failure), isTroubleStatus(status):
		return serviceFault
	}

	return recordFault
}

// bulkOutcome unwraps an item such as {"index": {"status": 201}}. Other items have no action.
func bulkOutcome(item gjson.Result) (action string, outcome gjson.Result) {
	for _, action := range [...]string{"index", "update", "delete", "create"} {
		if outcome := item.Get(action); outcome.IsObject() {
			return action, outcome
		}
	}

	return "", item
}

// isTroubleStatus reports whether the status of one document says nothing about its content.
func isTroubleStatus(status int) bool {
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusRequestTimeout, http.StatusLocked, http.StatusTooManyRequests:
		return true
	}

	return status >= http.StatusInternalServerError && status < 600
}

func isSuccess(status int) bool {
	return status >= http.StatusOK && status < http.StatusMultipleChoices
}

func isPresent(value gjson.Result) bool { return value.Type != gjson.Null }

func containsAny(text string, parts []string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
}

// Errors of Elasticsearch and OpenSearch whose status misleads.
var (
	// pipelineRefusals are about one document, but may have the status 500.
	pipelineRefusals = []string{"fail_processor_exception", "script_exception"}
	// indexTroubles hit all documents, but may have the status 400 or 404, or none.
	indexTroubles = []string{
		"cluster_block_exception", "index_closed_exception", "index_not_found_exception", "invalid_index_name_exception",
		"no_shard_available_action_exception", "routing_missing_exception", "validation_exception",
	}
	// indexTroubleReasons have the type illegal_argument_exception, like some bad documents.
	indexTroubleReasons = []string{"no write index is defined", "pipeline with id [", "are allowed in data streams", "shards open"}
	// malformedRequests fail a request as a whole, for example for an id of more than 512 bytes.
	malformedRequests = []string{"action_request_validation_exception", "x_content_parse_exception", "json_parse_exception"}
)

func isIndexTrouble(failure gjson.Result) bool {
	kind := failure.Get("type").Str
	return slices.Contains(indexTroubles, kind) || kind == "illegal_argument_exception" && containsAny(failure.Get("reason").Str, indexTroubleReasons)
}

type elasticsearchDialect struct{ plainHTTP }

func (d elasticsearchDialect) judgeAnswer(status int, answer gjson.Result) verdict {
	switch failure := answer.Get("error"); {
	case isIndexTrouble(failure):
		return serviceFault
	case status == http.StatusBadRequest && slices.Contains(malformedRequests, failure.Get("type").Str):
		return recordFault
	}

	return d.plainHTTP.judgeAnswer(status, answer)
}

func (d elasticsearchDialect) judgeItem(item gjson.Result, hasFailed bool) verdict {
	action, outcome := bulkOutcome(item)
	switch status := outcome.Get("status").Int(); {
	case action == "" || status < http.StatusOK:
		return notUnderstood
	case action == "update" && status == http.StatusConflict:
		return serviceFault // somebody else has changed the document at the same time
	}

	return d.plainHTTP.judgeItem(item, hasFailed)
}

type meilisearchDialect struct{ plainHTTP }

// meilisearchBadDocuments are the codes of errors that one document causes.
var meilisearchBadDocuments = []string{
	"document_fields_limit_reached", "invalid_document_geo_field", "invalid_document_id", "invalid_vector_dimensions",
	"invalid_vectors_type", "malformed_payload", "max_fields_limit_exceeded", "missing_document_id", "payload_too_large",
}

func (d meilisearchDialect) judgeAnswer(status int, answer gjson.Result) verdict {
	if verdict := d.plainHTTP.judgeAnswer(status, answer); verdict != eitherFault {
		return verdict
	}

	return judgeMeilisearchError(answer)
}

func (meilisearchDialect) judgeFailedJob(task gjson.Result, isDelete bool) verdict {
	switch failure := task.Get("error"); {
	case task.Get("status").Str == "canceled":
		return serviceFault
	case isDelete && failure.Get("code").Str == "index_not_found":
		return succeeded // only a write would create the index
	default:
		return judgeMeilisearchError(failure)
	}
}

func judgeMeilisearchError(failure gjson.Result) verdict {
	code, kind := failure.Get("code").Str, failure.Get("type").Str
	switch {
	case slices.Contains(meilisearchBadDocuments, code):
		return recordFault
	case kind == "auth" || kind == "internal" || kind == "system" || strings.Contains(code, "index_"):
		return serviceFault
	}

	return eitherFault
}

type qdrantDialect struct{ plainHTTP }

// qdrantBadPoints are in the errors that points cause. Qdrant has no codes, and also answers 400 if a
// collection is full or a model fails.
var qdrantBadPoints = []string{"Wrong input", "error in JSON body", "is larger than allowed"}

func (d qdrantDialect) judgeAnswer(status int, answer gjson.Result) verdict {
	verdict := d.plainHTTP.judgeAnswer(status, answer)
	if verdict == eitherFault && containsAny(answer.Get("status.error").Str, qdrantBadPoints) {
		return recordFault
	}

	if verdict != succeeded {
		return verdict
	}

	state := answer.Get("result.status")
	if !state.Exists() {
		state = answer.Get("status")
	}

	switch state.Str {
	case "ok", "completed", "acknowledged":
		return succeeded
	case "wait_timeout":
		return serviceFault
	}

	return notUnderstood
}

type typesenseDialect struct{ plainHTTP }

func (d typesenseDialect) judgeAnswer(status int, answer gjson.Result) verdict {
	switch {
	case status == http.StatusUnprocessableEntity:
		return serviceFault // out of disk or memory
	case status == http.StatusNotFound && strings.HasPrefix(answer.Get("message").Str, "Could not find a document"):
		return succeeded // a server that doesn't know ignore_not_found
	case isSuccess(status) && !answer.Get("num_deleted").Exists() && !answer.Get("id").Exists():
		return notUnderstood
	}

	return d.plainHTTP.judgeAnswer(status, answer)
}

type openAIDialect struct {
	plainHTTP
	result string // is in each successful answer
}

func (d openAIDialect) judgeAnswer(status int, answer gjson.Result) verdict {
	verdict := d.plainHTTP.judgeAnswer(status, answer)
	parameter := answer.Get("error.param").Str
	switch {
	case verdict == succeeded && !answer.Get(d.result).Exists():
		return notUnderstood
	case verdict != eitherFault:
		return verdict
	case containsAny(parameter, []string{"input", "messages", "prompt"}) || answer.Get("error.code").Str == "context_length_exceeded":
		return recordFault
	case parameter != "":
		return serviceFault // a setting, such as the model or the temperature
	}

	return eitherFault
}
