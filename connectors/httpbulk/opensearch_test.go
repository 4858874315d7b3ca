//go:build servers

package httpbulk_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

var adminLogin = fmt.Sprintf("username: %s, password: %q", harness.OpenSearchAdmin, harness.OpenSearchPassword)

// openSearch has the tests that share a server. They run one after another, since some change its settings.
type openSearch struct{ *harness.OpenSearchServer }

func TestOpenSearch(t *testing.T) {
	t.Parallel()
	server := openSearch{harness.StartOpenSearch(t)}

	t.Run("logs in with user and password", server.logsIn)
	t.Run("follows the rule for batches", server.followsRule)
	t.Run("splits a request above the server's limit", server.splitsLargeRequest)
	t.Run("refuses only bad documents", server.refusesBadDocuments)
	t.Run("waits for an index that can't be written", server.waitsForIndex)
	t.Run("takes the index from the record", server.takesIndexFromRecord)
	t.Run("ends with the rows of the table", server.endsWithTheRowsOfTheTable)
}

func (s openSearch) writer(t *testing.T, config string) connectors.PlainWriter {
	t.Helper()
	return openWriter(t, newTestSink(t, "elasticsearch", fmt.Sprintf(`{url: "http://%s", %s, operation: "${metadata:op}", %s}`, s.Addr, adminLogin, config)))
}

// documents returns those of an index, in the order in which they were written.
func (s openSearch) documents(t *testing.T, index string) (documents [][]byte) {
	t.Helper()
	s.Do(t, http.MethodPost, "/"+index+"/_refresh?ignore_unavailable=true", "")
	answer := s.Do(t, http.MethodGet, "/"+index+"/_search?size=1000&sort=_seq_no&ignore_unavailable=true", "")
	for _, document := range gjson.GetBytes(answer, "hits.hits.#._source").Array() {
		documents = append(documents, []byte(document.Raw))
	}

	return documents
}

func (s openSearch) logsIn(t *testing.T) {
	inURL := func(user *url.Userinfo) string { return fmt.Sprintf(`url: "http://%s@%s"`, user, s.Addr) }
	plain := fmt.Sprintf(`url: "http://%s"`, s.Addr)
	index := newIndexName()

	for config, want := range map[string]string{
		plain + ", " + adminLogin: "",
		inURL(url.UserPassword(harness.OpenSearchAdmin, harness.OpenSearchPassword)):                         "",
		inURL(url.User(harness.OpenSearchAdmin)) + fmt.Sprintf(", password: %q", harness.OpenSearchPassword): "",
		inURL(url.UserPassword("other", "outdated")) + ", " + adminLogin:                                     "",
		inURL(url.UserPassword(harness.OpenSearchAdmin, "outdated")):                                         "401 Unauthorized",
		inURL(url.UserPassword(harness.OpenSearchGuest, harness.OpenSearchPassword)):                         "403 Forbidden",
		plain: "401 Unauthorized",
	} {
		w := openWriter(t, newTestSink(t, "elasticsearch", fmt.Sprintf("{%s, index: %s}", config, index)))
		got, err := outcomes(t, w, changes("", `{"id":1}`))
		if want == "" && got != "written" || want != "" && (got != "waits" || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: the record %s: %v", config, got, err)
		}
	}

	if got := fmt.Sprintf("%s", s.documents(t, index)); got != `[{"id":1}]` {
		t.Errorf("the index has %s", got)
	}
}

func (s openSearch) followsRule(t *testing.T) {
	sinktest.Run(t, sinktest.Harness{Timeout: time.Minute, New: func(t *testing.T) *sinktest.Subject {
		index := newIndexName()
		setting := func(name, path, body, value string) sinktest.Trouble {
			return sinktest.Trouble{Name: name, Begin: func(t *testing.T) func() {
				s.Do(t, http.MethodPut, path, fmt.Sprintf(body, value))
				return func() { s.Do(t, http.MethodPut, path, fmt.Sprintf(body, "null")) }
			}}
		}

		subject := newGateway(t, forwardTo(s.Addr)).subject("elasticsearch", adminLogin+", index: "+index)
		subject.Rows = func(t *testing.T) [][]byte { return s.documents(t, index) }
		subject.Refused = func(i int) []byte { return fmt.Appendf(nil, `{"id":%d,"text":{"not":"a text"}}`, i) }
		subject.Troubles = []sinktest.Trouble{
			setting("write block", "/"+index+"/_settings", `{"index.blocks.write":%s}`, "true"),
			setting("flood stage", "/"+index+"/_settings", `{"index.blocks.read_only_allow_delete":%s}`, "true"),
			setting("missing pipeline", "/"+index+"/_settings", `{"index.default_pipeline":%s}`, `"missing"`),
			setting("read-only cluster", "/_cluster/settings", `{"transient":{"cluster.blocks.read_only":%s}}`, "true"),
			{Name: "closed index", Begin: func(t *testing.T) func() {
				s.Do(t, http.MethodPost, "/"+index+"/_close", "")
				return func() { s.Do(t, http.MethodPost, "/"+index+"/_open", "") }
			}},
		}

		return subject
	}})
}

func (s openSearch) splitsLargeRequest(t *testing.T) {
	const count = 12

	batch := message.NewBatch()
	for i := range count {
		size := harness.OpenSearchMaxBytes / 5
		if i == 1 {
			size = harness.OpenSearchMaxBytes
		}

		batch.Append(fmt.Appendf(nil, `{"id":%d,"text":%q}`, i, strings.Repeat("x ", size/2)), int64(i), int64(i+1))
	}

	index := newIndexName()
	if got, err := outcomes(t, s.writer(t, "index: "+index), batch); got != "written refused"+strings.Repeat(" written", count-2) {
		t.Errorf("got %s: %v", got, err)
	}

	if got := len(s.documents(t, index)); got != count-1 {
		t.Errorf("the index has %d documents", got)
	}
}

func (s openSearch) refusesBadDocuments(t *testing.T) {
	for _, mode := range []string{"index", "update"} {
		index := newIndexName()
		batch := changes(
			"delete", `{"key":{"id":1}}`, // from an index that doesn't exist yet
			"", `{"key":{"id":"`+strings.Repeat("x", 513)+`"}}`, // fails the whole request
			"", `{"key":{"id":"a\"}}\n"}}`,
			"", `{"key":{"id":"b"},"twice":1,"twice":2}`,
			"", `{"key":{"id":"c"}}`,
			"delete", `{"key":{"id":"c"}}`,
			"delete", `{"key":{"id":"*"}}`,
			"delete", `{"key":{"id":""}}`,
		)

		got, err := outcomes(t, s.writer(t, "id_field: key.id, mode: "+mode+", index: "+index), batch)
		if got != "written refused written refused written written written refused" {
			t.Errorf("%s: got %s: %v", mode, got, err)
		}

		if got := fmt.Sprintf("%s", s.documents(t, index)); got != `[{"key":{"id":"a\"}}\n"}}]` {
			t.Errorf("%s: the index has %s", mode, got)
		}
	}
}

func (s openSearch) waitsForIndex(t *testing.T) {
	wantWaiting := func(index, reason string) {
		t.Helper()
		if got, err := outcomes(t, s.writer(t, "index: "+index), changes("", `{"id":1}`)); got != "waits" || !strings.Contains(err.Error(), reason) {
			t.Errorf("%s: the record %s: %v", reason, got, err)
		}
	}

	s.Do(t, http.MethodPut, "/aliased", `{"aliases":{"alias":{"is_write_index":false}},"mappings":{"_routing":{"required":true}}}`)
	wantWaiting("alias", "no write index")
	wantWaiting("aliased", "routing is required")
	wantWaiting("Upper", "must be lowercase")

	for setting, reason := range map[string]string{`"action.auto_create_index":"false"`: "no such index", `"cluster.max_shards_per_node":1`: "shards open"} {
		name, _, _ := strings.Cut(setting, ":")
		s.Do(t, http.MethodPut, "/_cluster/settings", `{"transient":{`+setting+`}}`)
		wantWaiting("missing", reason)
		s.Do(t, http.MethodPut, "/_cluster/settings", `{"transient":{`+name+`:null}}`)
	}
}

func (s openSearch) takesIndexFromRecord(t *testing.T) {
	var pairs []string
	for i, app := range []string{"shop", "Upper", "a,b", "*", "../_all", ".hidden", "50%+é", "third", "shop"} {
		pairs = append(pairs, "", fmt.Sprintf(`{"id":%d,"app":%q}`, i, app))
	}

	got, err := outcomes(t, s.writer(t, `index: "${payload:app}", max_destinations: 2`), changes(pairs...))
	if got != "written"+strings.Repeat(" refused", 5)+" written refused written" {
		t.Errorf("got %s: %v", got, err)
	}

	if shop, other := s.documents(t, "shop"), s.documents(t, url.QueryEscape("50%+é")); len(shop) != 2 || len(other) != 1 {
		t.Errorf("the indexes have %s and %s", shop, other)
	}
}
