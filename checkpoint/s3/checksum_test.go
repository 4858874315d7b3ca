//go:build servers

package s3_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestABucketWithObjectLockKeepsRecords(t *testing.T) {
	t.Parallel()
	_, endpoint, bucket := harness.StartLockedS3(t)
	store := open(t, harness.S3URL(endpoint, bucket))
	defer store.Close()

	p := &pair{key: "c/route/1/0/out"}
	p.claim(t, store, 1)
	p.claim(t, store, 2)
	if record, err := store.Load(t.Context(), p.key); err != nil || record.Epoch != 2 {
		t.Errorf("epoch %d, %v", record.Epoch, err)
	}
}

// Hazard: a proxy answers with status 200, and the record counts as stored.
func TestAnAnswerWithoutAnETagIsNotSuccess(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	p.proxy.onPut(func(request put) { request.reply(http.StatusOK, nil, nil) })

	next := p.held
	next.Version++
	if err := p.owner.Swap(t.Context(), p.key, p.held.Version, next); err == nil || !strings.Contains(err.Error(), "no ETag") {
		t.Errorf("swap: %v", err)
	}
}
