package equivalents

import (
	"fmt"
	"hash/crc32"
	"slices"
	"testing"
)

const (
	critical = `{"severity":"critical"}`
	failure  = `{"severity":"error"}`
	debug    = `{"severity":"debug"}`

	article = `{"article":{"content":"Dogs \"bark\""}}`
	text    = `{"text":"Dogs \"bark\""}`
)

// runningCases are for rows with outputs or services, but without servers.
var runningCases = map[string]func(t *trial){
	"ContentBasedRouter": func(t *trial) {
		t.runOn(update, event("c", "null", ann))
		t.expect("updates", update)
		t.expect("changes", event("c", "null", ann))
	},
	"random_int()": func(t *trial) {
		t.runOn(slices.Repeat([]string{ann}, 10_000)...)
		if kept := len(t.written("out")); kept < 4500 || kept > 5500 { // ten standard deviations
			t.Errorf("%d of 10,000 records have passed", kept)
		}
	},
	"hash()": func(t *trial) {
		var all, tenth []string
		for id := range 1000 {
			if all = append(all, fmt.Sprintf(`{"id":%d}`, id)); crc32.ChecksumIEEE([]byte(all[id]))%10 == 0 {
				tenth = append(tenth, all[id])
			}
		}

		t.runOn(all...)
		t.expect("out", tenth...)

		if len(tenth) < 80 || len(tenth) > 120 {
			t.Errorf("%d of 1,000 records have passed", len(tenth))
		}
	},
	"switch": func(t *trial) {
		t.runOn(critical, failure, debug)
		t.expect("errors", failure)
		t.expect("events", critical)
	},
	"broker with fan_out": func(t *trial) {
		t.runOn(critical, debug)
		t.expect("events", critical, debug)
		t.expect("archive", critical, debug)
	},
	"broker in a switch": func(t *trial) {
		t.runOn(critical, debug)
		t.expect("events", critical)
		t.expect("pager", critical)
	},
	"drop": func(t *trial) {
		t.runOn(critical, "not JSON")
		t.expect("out")
	},
	"fallback to a queue": func(t *trial) {
		t.runOn(`{"first":400}`, ann)
		t.expect("/first/events", `{"first":400}`, ann)
		t.expect("failed", `{"first":400}`)
	},
	"fallback in tiers": func(t *trial) {
		const once, twice = `{"first":500}`, `{"first":500,"second":500}`
		t.runOn(ann, once, twice)
		t.expect("/first/events", ann, once, twice)
		t.expect("/second/events", once, twice)
		t.expect("failed", twice)
	},
	"http with a login": func(t *trial) {
		t.runOn(`{"title":"Disk \"full\""}`)
		t.expect("/jira/issue Basic YW5uOnB3", `{"fields":{"project":{"key":"OPS"},"summary":"Disk \"full\""}}`)
	},
	"branch with http": func(t *trial) {
		t.runOn(article)
		t.expect("/nlp/claims", text)
		t.expect("out", `{"article":{"content":"Dogs \"bark\""},"tmp":{"claims":["dogs"]}}`)
	},
	"branch with archive": func(t *trial) {
		t.runOn(article, `{"article":{"content":"b"}}`)
		t.expect("/nlp/hyperbole", "["+text+`,{"text":"b"}]`)
		t.expect("out", `{"article":{"content":"Dogs \"bark\""},"rank":0.7}`, `{"article":{"content":"b"},"rank":0.1}`)
	},
	"workflow": func(t *trial) {
		t.runOn(article)
		t.expect("/nlp/fake", `{"claims":["dogs"]}`)
		t.expect("out", `{"article":{"content":"Dogs \"bark\"","fake_news_score":0.8}}`)
	},
	"catch to a retry queue": func(t *trial) {
		t.runOn(`{"parent_id":"a1"}`, `{"parent_id":"a2"}`)
		t.expect("joined", `{"parent_id":"a1","article":{"title":"T"}}`)
		t.expect("waiting", `{"parent_id":"a2","article":null}`)
	},
	"generate with http": func(t *trial) { t.expectRuns("@every 60s", `{"downloads":789}`) },
	"jira":               func(t *trial) { t.expectRuns("@every 30s", `{"key":"D-1"}`, `{"key":"D-2"}`, `{"key":"D-3"}`) },
	"ollama_embeddings": func(t *trial) {
		t.runOn(`{"title":"T","body":"b"}`)
		t.expect("/ollama/embeddings", `{"model":"nomic-embed-text","input":["T b"]}`)
		t.expect("out", `{"title":"T","body":"b","embedding":[0.5,1]}`)
	},
}

func TestRoutesWithFilesAndServices(t *testing.T) {
	t.Parallel()
	runCases(t, runningCases, func(t *testing.T, r row, run func(*trial)) { run(newTrial(t, r)) })
}
