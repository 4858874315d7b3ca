package httpbulk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// readLines reads an answer with a line for each of the entries [i, j).
func (w *writer) readLines(lines *LineResults, a *answer, i, j int) error {
	var items []gjson.Result
	for line := range strings.Lines(string(bytes.TrimSpace(a.body))) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}

		if !gjson.Valid(line) {
			return w.answerError(notUnderstood, a)
		}

		items = append(items, gjson.Parse(line))
	}

	return w.readEach(items, a, i, j, lines.Error, func(item gjson.Result) verdict {
		success := at(item, lines.Success)
		if !success.IsBool() && (lines.Error == "" || !isPresent(at(item, lines.Error))) {
			return notUnderstood
		}

		return w.dialect.judgeItem(item, success.Type != gjson.True)
	})
}

// readItems reads an answer with an array that has an item for each of the entries [i, j).
func (w *writer) readItems(items *ItemResults, a *answer, i, j int) error {
	array := at(a.parse(), items.Path)
	if !array.IsArray() {
		return w.answerError(notUnderstood, a)
	}

	return w.readEach(array.Array(), a, i, j, items.Error, func(item gjson.Result) verdict {
		return w.dialect.judgeItem(item, isPresent(at(item, items.Error)))
	})
}

// readEach returns the entries that have failed. reason is the JSON pointer to the error of an item.
func (w *writer) readEach(items []gjson.Result, a *answer, i, j int, reason string, judge func(item gjson.Result) verdict) error {
	if len(items) != j-i {
		return w.unavailable(notUnderstood, a, fmt.Errorf("%s for %s: %w", wording.Count(len(items), "result"), wording.Count(j-i, "document"), w.describe(a)))
	}

	var failed connectors.RowsError
	var trouble error // the first one stands for all, since describing an error is slow
	for n, item := range items {
		switch verdict := judge(item); {
		case verdict == succeeded:
		case verdict == recordFault:
			failed.Add(i+n, w.dataError(w.describeItem("the service refused the document", item, reason)))
		default:
			if trouble == nil {
				trouble = w.unavailable(verdict, a, w.describeItem("the service could not write a document", item, reason))
				_, outcome := bulkOutcome(item)
				trouble = throttle.MarkStatus(trouble, int(max(outcome.Get("status").Int(), outcome.Get("code").Int())), 0)
			}

			failed.Add(i+n, trouble)
		}
	}

	failed.Rows = w.keepOrder(failed.Rows, j)
	return failed.AsError()
}

// describeItem quotes the reason of a failure, or the whole item if it has none.
func (s *sink) describeItem(what string, item gjson.Result, pointer string) error {
	reason := at(item, pointer).String()
	if reason == "" {
		reason = item.Raw
	}

	return fmt.Errorf("%s: %s", what, s.excerpt(reason))
}

const (
	firstPoll = 20 * time.Millisecond
	lastPoll  = time.Second
)

// awaitJob waits until the job that an answer names has ended.
func (w *writer) awaitJob(ctx context.Context, job *JobResult, started *answer, isDelete bool) error {
	id := at(started.parse(), job.ID)
	if id.Type != gjson.Number && id.Str == "" {
		return w.answerError(notUnderstood, started)
	}

	limited, cancel := context.WithTimeout(ctx, job.Timeout)
	defer cancel()

	name := "job " + w.excerpt(id.String())
	path := strings.Replace(job.Poll, "{id}", url.PathEscape(id.String()), 1)
	last := errors.New("no answer")
	for pause := firstPoll; limited.Err() == nil; pause = min(2*pause, lastPoll) {
		// A failed poll is repeated, since the job runs anyway. Sending the documents again would start a second one.
		a, err := w.call(limited, http.MethodGet, path, "", nil)
		if err != nil {
			if limited.Err() == nil {
				last = err
			}

			_ = wait.Sleep(limited, pause)
			continue
		}

		if hasEnded, err := w.readJob(job, name, a, isDelete); hasEnded {
			return err
		}

		last = w.describe(a)
		_ = wait.Sleep(limited, max(pause, a.pause))
	}

	if ctx.Err() != nil {
		return w.callError("wait for "+name, ctx.Err())
	}

	return connectors.Unavailable(w.wrap(fmt.Errorf("%s did not end within %v: %w", name, job.Timeout, last)), 0)
}

// readJob reads the answer to a poll.
func (w *writer) readJob(job *JobResult, name string, a *answer, isDelete bool) (hasEnded bool, err error) {
	report := a.parse()
	switch state := at(report, job.Status).String(); {
	case httpclient.IsTemporary(a.status):
		return false, nil
	case !isSuccess(a.status):
		return true, w.unavailable(serviceFault, a, fmt.Errorf("ask for %s: %w", name, w.describe(a)))
	case !report.Exists() && len(a.body) > 0:
		return true, w.answerError(notUnderstood, a)
	case slices.Contains(job.Failed, state):
		return true, w.requestError(w.dialect.judgeFailedJob(report, isDelete), a, w.describeItem(name+": "+state, report, job.Error))
	default:
		return slices.Contains(job.Succeeded, state), nil
	}
}
