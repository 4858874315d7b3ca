package main

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

// callCopy starts a copy from an http input, and returns its answer to one request.
func callCopy(t *testing.T, body string, args ...string) (status int, answer string) {
	t.Helper()
	url := fmt.Sprintf("http://127.0.0.1:%d", harness.FreePort(t))
	cmd := ctlProcess(t, append([]string{"copy", url, "--data-dir", t.TempDir()}, args...)...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	defer func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}()

	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	eventually(t, "an answer", func() bool {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}

		response, err := client.Do(request)
		if err != nil {
			return false
		}

		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		status, answer = response.StatusCode, string(text)
		return err == nil && status != http.StatusServiceUnavailable
	})

	return status, answer
}

//tier:all
func TestCallersOfACopyWithALimitGetRepliesAndRefusals(t *testing.T) {
	t.Parallel()
	if status, answer := callCopy(t, "hello", "response:", "--limit", "5"); status != http.StatusOK || answer != "hello" {
		t.Errorf("reply: %d %q", status, answer)
	}

	out := filepath.Join(t.TempDir(), "out.jsonl")
	if status, answer := callCopy(t, "not json", out, "--filter", "a > 0", "--on-error", "drop", "--limit", "5"); status < http.StatusBadRequest {
		t.Errorf("a refused record: %d %q", status, answer)
	}
}
