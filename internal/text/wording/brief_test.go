package wording

import (
	"strings"
	"testing"
)

const noBucket = "prepare sink: route r: object_store: probe s3://nope/x: PUT with If-Match: operation error S3: PutObject, https response error StatusCode: 404, " +
	"RequestID: MWBEAG9NRXUXU6H3, HostID: tkOyJbay/Lfx4MBC4k+fka8=, api error NoSuchBucket: The specified bucket does not exist. (create the bucket)"

// chains are messages of real servers, and their brief forms next to the route r.
var chains = map[string]string{
	"list partitions: route r: kafka b:9092: topic t: metadata: the topic does not exist: UNKNOWN_TOPIC_OR_PARTITION: This server does not host this topic-partition. (create it)": "input: kafka b:9092: topic t: the topic does not exist (create it)",
	`open checkpoint store: route r: sqlx open the checkpoint table: checkpoint table mqb_checkpoints in db:5432/shop: FATAL: password authentication failed for user "app"`:       `db:5432/shop: password authentication failed for user "app"`,
	"open checkpoint store: route r: sqlx open the checkpoint table: checkpoint table mqb_checkpoints in db:5432/shop: ERROR: permission denied for schema public":                 "checkpoint table mqb_checkpoints in db:5432/shop: permission denied for schema public",
	"route s: output: not reachable within 1s: route s: sqlx connect: postgres: connect to db:5432/shop: dial tcp db:5432: connect: connection refused":                            "route s: output: not reachable within 1s: postgres: connect to db:5432/shop: connection refused",
	"route s partition p: prepare sink: route s: redis: connect to redis://cache: dial tcp 10.0.0.7:6379: connect: connection refused":                                             "route s partition p: output: redis: connect to redis://cache: 10.0.0.7:6379: connection refused",
	`prepare sink: route r: sqlx look at table "nope": no such table`:                                                                                                              `output: table "nope": no such table`,
	`prepare sink: route r: MySQL: look at table "nope": no such table`:                                                                                                            `output: table "nope": no such table`,
	"list partitions: file source: stat nope.jsonl: no such file or directory":                                                                                                     "input: stat nope.jsonl: no such file or directory",
	`open checkpoint store: sqlx open the checkpoint table: checkpoint table c in db/shop: postgres: connect to db/shop: FATAL: role "app" does not exist`:                         `postgres: connect to db/shop: role "app" does not exist`,
	"open sink: file sink: route r partition p: open a/b: openat a/b: not a directory":                                                                                             "output: partition p: open a/b: not a directory",
	"route s partition p: open sink: file sink: route s partition p: open a: open b: failed":                                                                                       "route s partition p: output: open a: open b: failed",
	"a.csv quarantined: a.csv record 3 (the first is 0): too long":                                                                                                                 "a.csv quarantined: record 3 (the first is 0): too long",
	"a.csv record 3 (the first is 0): too long":                                                                                                                                    "a.csv record 3 (the first is 0): too long",
	"the coordinator does not answer: raft: get /mqb/a/uid: lease: coordinator unavailable: context deadline exceeded: no leader":                                                  "the coordinator does not answer: no leader",
	"a.csv stopped: sqlx write rows of partition a.csv: lock timeout":                                                                                                              "a.csv stopped: sqlx write rows: lock timeout",
	noBucket: "output: object_store: probe s3://nope/x: the bucket does not exist (create the bucket)",
	`record 0: ERROR: invalid input: "route r: open sink: ERROR: \"x"`: `record 0: invalid input: "route r: open sink: ERROR: \"x"`,
	"route s: listen on :80: route t: has the path":                    "route s: listen on :80: route t: has the path",
}

func TestBriefSaysEachThingOnce(t *testing.T) {
	for chain, want := range chains {
		if got := Brief(chain, "r"); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func FuzzBriefKeepsQuotedText(f *testing.F) {
	for chain := range chains {
		f.Add(chain)
	}

	f.Fuzz(func(t *testing.T, message string) {
		brief := Brief(message, "r")
		for _, text := range quoted.FindAllString(message, -1) {
			if !strings.Contains(brief, text) {
				t.Errorf("%s is missing from %s", text, brief)
			}
		}
	})
}

func TestGistIgnoresWhatDiffersBetweenTries(t *testing.T) {
	next := strings.NewReplacer("MWBEAG9NRXUXU6H3", "ABCDEF", "tkOyJbay/Lfx4MBC4k", "x/y+7z").Replace(noBucket)
	if Gist(next) != Gist(noBucket) || Gist("read 10.0.0.1:40001: reset") != Gist("read 10.0.0.1:40002: reset") {
		t.Error("two tries have different gists")
	}

	if Gist("read 10.0.0.1:40001: reset") == Gist("read 10.0.0.1:40001: timeout") {
		t.Error("two causes have one gist")
	}
}
