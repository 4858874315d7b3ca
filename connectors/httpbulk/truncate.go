package httpbulk

import (
	"context"
	"net/http"
)

// sendTruncate deletes all documents of a destination.
func (w *writer) sendTruncate(ctx context.Context, destination string) error {
	w.displaced.Clear(destination)

	for _, request := range w.config.requests.truncate {
		if err := w.claim.Gate(); err != nil {
			return err
		}

		var body []byte
		if request.head != "" {
			body = []byte(request.head)
		}

		a, err := w.call(ctx, request.method, withDestination(request.path, destination), typeJSON, body)
		switch {
		case err != nil:
			err = w.callError("delete all documents", err)
		case isSuccess(a.status) && request.result.Job != nil:
			err = w.awaitJob(ctx, request.result.Job, a, true)
		case a.status == http.StatusConflict || isUnfinished(a):
			err = w.answerError(serviceFault, a)
		default:
			err = w.answerError(w.judge(a), a)
		}

		if err != nil {
			return err
		}
	}

	return nil
}

// isUnfinished reports whether Elasticsearch has done only a part of a request, despite its status.
func isUnfinished(a *answer) bool {
	report := a.parse()
	return report.Get("timed_out").Bool() || report.Get("failures.#").Int() > 0 || report.Get("_shards.failed").Int() > 0
}
