package main

import (
	"strconv"
	"testing"
	"time"

	"github.com/tidwall/gjson"
)

// The comparisons with earlier releases in test/release mask what these tests check.

func TestALetterHasTheMillisecondsOfItsRefusal(t *testing.T) {
	t.Parallel()
	r, began := newMendedRoute(t, "{\"n\":\"x\"}\n"), time.Now().UnixMilli()
	r.define("{cast: {n: int}}", "file: {path: DIR/out}, middlewares: ["+dlqTo("file: {path: DIR/dead.jsonl}")+"]")
	r.run()

	text := gjson.Get(r.read("dead.jsonl"), `metadata.mq_bridge\.dlq\.timestamp_ms`).Str
	if at, err := strconv.ParseInt(text, 10, 64); err != nil || at < began || at > time.Now().UnixMilli() {
		t.Errorf("a letter from after %d: %s", began, r.read("dead.jsonl"))
	}
}

func TestAStopNamesTheLineOfItsRecordAndWhatToDo(t *testing.T) {
	t.Parallel()
	r := newMendedRoute(t, "{\"n\":1}\n{\"n\":\"x\"}\n")
	r.define("{cast: {n: int}}", "file: {path: DIR/out}")

	got := mqbctl(t, "", "run", r.path("r.yaml"), "--data-dir", r.path("state"))
	wantResult(t, got, 1, "in:2: ")
	wantResult(t, got, 1, " (fix the record or what refuses it, ")
}
