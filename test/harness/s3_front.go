package harness

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// Front returns the endpoint of a proxy for the server. handle answers a request, or passes it to store.
func (s *S3Server) Front(t testing.TB, handle func(w http.ResponseWriter, r *http.Request, store http.Handler)) string {
	return Front(t, s.Endpoint, handle)
}

// Front is that method of S3Server for any endpoint of the form http://host:port.
func Front(t testing.TB, endpoint string, handle func(w http.ResponseWriter, r *http.Request, store http.Handler)) string {
	store := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: strings.TrimPrefix(endpoint, "http://")})
	store.Transport, store.ErrorLog = &http.Transport{DisableKeepAlives: true, DisableCompression: true}, log.New(io.Discard, "", 0)

	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handle(w, r, store) }))
	t.Cleanup(front.Close)
	return front.URL
}

// StartLockedS3 starts a server with a bucket whose objects are locked for a day. versitygw verifies checksums,
// but doesn't require them. So the endpoint is a proxy that refuses a PUT without one, as AWS does.
func StartLockedS3(t testing.TB) (server *S3Server, endpoint, bucket string) {
	t.Helper()
	server, bucket = startS3(t, S3Version, "--versioning-dir", t.TempDir()), "locked"
	client := server.Client(t, bucket).API
	if _, err := client.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &bucket, ObjectLockEnabledForBucket: aws.Bool(true)}); err != nil {
		t.Fatalf("harness: create bucket: %v", err)
	}

	lock := &types.ObjectLockConfiguration{
		ObjectLockEnabled: types.ObjectLockEnabledEnabled,
		Rule:              &types.ObjectLockRule{DefaultRetention: &types.DefaultRetention{Mode: types.ObjectLockRetentionModeCompliance, Days: aws.Int32(1)}},
	}
	if _, err := client.PutObjectLockConfiguration(t.Context(), &s3.PutObjectLockConfigurationInput{Bucket: &bucket, ObjectLockConfiguration: lock}); err != nil {
		t.Fatalf("harness: lock bucket: %v", err)
	}

	return server, server.Front(t, func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Method == http.MethodPut && r.Header.Get("Content-MD5")+r.Header.Get("X-Amz-Checksum-Crc32") == "" {
			http.Error(w, "<Error><Code>InvalidRequest</Code><Message>Object Lock needs a checksum</Message></Error>", http.StatusBadRequest)
			return
		}

		store.ServeHTTP(w, r)
	}), bucket
}
