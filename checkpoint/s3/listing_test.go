//go:build servers

package s3_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestAListingThatCannotContinueIsAnError(t *testing.T) {
	t.Parallel()
	server := harness.StartS3(t, harness.S3Version)
	front := server.Front(t, func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.URL.Query().Has("list-type") {
			_, _ = io.WriteString(w, "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>")
		} else {
			store.ServeHTTP(w, r)
		}
	})

	s := open(t, harness.S3URL(front, server.NewBucket(t)))
	defer s.Close()
	if entries, err := s.List(t.Context(), ""); !strings.Contains(fmt.Sprint(err), "does not continue") {
		t.Errorf("got %v, %v", entries, err)
	}
}
