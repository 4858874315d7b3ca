package middleware

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/message"
)

// askPatiently is WriteReply for a whole batch. It waits for a busy service, and then sends only the unanswered
// requests again. Otherwise a batch that exceeds the service's quota would never pass.
func askPatiently(ctx context.Context, writer connectors.ReplyWriter, requests, replies *message.Batch) error {
	var failed connectors.RowsError
	waiter := throttle.Waiter{Side: cause.Step}

	for left := [][2]int{{0, requests.Len()}}; len(left) > 0; {
		from, to := left[0][0], left[0][1]
		err := writer.WriteReply(ctx, requests, from, to, replies)

		var busy []connectors.RowError
		if rows, ok := errors.AsType[*connectors.RowsError](err); ok {
			for _, row := range rows.Rows {
				if throttle.IsBusy(row.Err) {
					busy = append(busy, row)
				} else {
					failed.Add(row.Index, row.Err)
				}
			}
		} else if err != nil {
			if !waiter.Wait(ctx, err) {
				return err
			}

			continue
		}

		if len(busy) < to-from {
			waiter.Reset()
		}

		if len(busy) > 0 && !waiter.Wait(ctx, batches.Cause(busy)) {
			return batches.Cause(busy)
		}

		left = left[1:]
		for k, row := range slices.Backward(busy) {
			if k+1 < len(busy) && left[0][0] == row.Index+1 {
				left[0][0]--
			} else {
				left = slices.Insert(left, 0, [2]int{row.Index, row.Index + 1})
			}
		}
	}

	return failed.AsError()
}

// askedPause returns the pause that a reply asks for, whose metadata has the headers of an HTTP answer.
func askedPause(status int, replies *message.Batch, i int) time.Duration {
	if status < http.StatusBadRequest || status == http.StatusNotFound {
		return 0
	}

	header := http.Header{}
	for j := range replies.MetaLen(i) {
		name, value := replies.MetaAt(i, j)
		header.Add(string(name), string(value))
	}

	return throttle.AskedPause(status, header)
}
