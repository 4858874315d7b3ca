package aws_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/test/runs"
)

// No test server checks credentials and permissions as AWS does.
func TestRefusalsOfAWSSayWhatToDo(t *testing.T) {
	t.Parallel()
	var code atomic.Value
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/x-amz-json-1.0")
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, `{"__type":"com.amazon.coral.service#%s","message":"No."}`, code.Load())
	}))
	t.Cleanup(server.Close)
	keys := fmt.Sprintf("aws: {queue_url: %q, access_key: mqb, secret_key: hunter2}", server.URL+"/123456789012/orders")
	for refusal, want := range map[string]string{
		"InvalidClientTokenId":        "(check access_key, secret_key",
		"UnrecognizedClientException": "(check access_key, secret_key",
		"SignatureDoesNotMatch":       "(check access_key, secret_key",
		"ExpiredTokenException":       "(renew session_token",
		"QueueDoesNotExist":           "(create it",
	} {
		code.Store(refusal)
		runs.WantRetry(t, runs.Source(t, keys).Check(t.Context()), "/orders: No ["+refusal+"] "+want)
	}

	// Somebody who may only write can't look for the queue.
	code.Store("AccessDeniedException")
	writer := runs.NewPartition(t).Writer(runs.Sink(t, keys))
	runs.WantRetry(t, writer.Write(t.Context(), runs.Batch("a", "b"), 0, 2), "write to queue", "(allow the identity of the route this action")
}

func TestANodeWithoutAnIdentitySaysSo(t *testing.T) {
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"} {
		t.Setenv(name, "")
	}

	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_CONFIG_FILE", t.TempDir()+"/none")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", t.TempDir()+"/none")
	err := runs.Source(t, `aws: {queue_url: "`+account+`a"}`).Check(t.Context())
	runs.WantRetry(t, err, "the node has no AWS identity", "(set access_key and secret_key, or AWS_ACCESS_KEY_ID")
}

// Hazard: credentials that exist but don't work looked like missing ones.
func TestAnIdentityThatDoesNotWorkSaysWhy(t *testing.T) {
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE"} {
		t.Setenv(name, "")
	}

	t.Setenv("AWS_CONFIG_FILE", t.TempDir()+"/none")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", t.TempDir()+"/none")
	t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/mqb")
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "/missing/token")
	err := runs.Source(t, `aws: {queue_url: "`+account+`a"}`).Check(t.Context())
	runs.WantRetry(t, err, "the node has no AWS identity: ", "/missing/token")
}

// Hazard: the SDK reads the credentials file once, so the route kept using a key that had expired.
func TestARotatedKeyOfTheNodeIsReadAgain(t *testing.T) {
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE"} {
		t.Setenv(name, "")
	}

	file := t.TempDir() + "/credentials"
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	setKey := func(id string) {
		if err := os.WriteFile(file, []byte("[default]\naws_secret_access_key=hunter2\naws_access_key_id="+id+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Authorization"), "Credential=new/") {
			http.Error(w, `{"__type":"ExpiredToken","message":"No."}`, http.StatusForbidden)
		}
	}))
	defer server.Close()

	setKey("old")
	source := runs.Source(t, fmt.Sprintf("aws: {queue_url: %q}", server.URL+"/123456789012/orders"))
	runs.WantRetry(t, source.Check(t.Context()), "ExpiredToken")

	setKey("new")
	if err := source.Check(t.Context()); err != nil {
		t.Error(err)
	}
}
