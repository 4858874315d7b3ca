package httpbulk_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/message"
)

// callEach returns the errors of the input http_bulk and of the outputs http_bulk and http, which all have these keys.
func callEach(t *testing.T, keys string) map[string]error {
	t.Helper()
	write := func(name, config string) error {
		err := openWriter(t, newTestSink(t, name, config)).Write(t.Context(), changes("", "{}"), 0, 1)
		if rows, ok := err.(*connectors.RowsError); ok { //nolint:errorlint // it is never wrapped
			return rows.Rows[0].Err
		}

		return err
	}

	return map[string]error{
		"input":     readAll(t.Context(), t, keys+", read: {path: /orders}", message.Position{}).err,
		"http_bulk": write("http_bulk", "{"+keys+", upsert: {path: /orders}}"),
		"http":      write("http", "{"+keys+"}"),
	}
}

func TestA403IsAQuotaOnlyIfNothingRemains(t *testing.T) {
	t.Parallel()
	for remaining, want := range map[string]time.Duration{"0": time.Hour, "59": 0} {
		address := serveAPI(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Date", "Tue, 14 Nov 2023 22:13:20 GMT")
			w.Header().Set("X-Ratelimit-Reset", "1700003600")
			w.Header().Set("X-Ratelimit-Remaining", remaining)
			w.WriteHeader(http.StatusForbidden)
		})

		for name, err := range callEach(t, "url: "+address) {
			isRefusal := want == 0
			if connectors.PauseOf(err) != want || throttle.IsBusy(err) == isRefusal || strings.Contains(fmt.Sprint(err), "paused until") == isRefusal ||
				strings.Contains(fmt.Sprint(err), "credentials") != isRefusal || (cause.Of(err).Kind == cause.Permission) != isRefusal {
				t.Errorf("%s with %s remaining: pause %v, %v: %v", name, remaining, connectors.PauseOf(err), cause.Of(err), err)
			}
		}
	}
}

func TestAnOAuth2ServerMayDemandBasicAndASlash(t *testing.T) {
	t.Parallel()
	address := serveAPI(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")

		switch _, secret, _ := r.BasicAuth(); {
		case r.URL.Path == "/token/" && secret == "hunter2" && r.FormValue("audience") == "shop" && r.FormValue("grant_type") == "account":
			_, _ = io.WriteString(w, `{"access_token":"t"}`)
		case r.Header.Get("Authorization") == "Bearer t":
			_, _ = io.WriteString(w, "[1]")
		default:
			w.WriteHeader(http.StatusUnauthorized)
		}
	})

	keys := fmt.Sprintf("url: %s, auth: {oauth2: {token_url: %[1]s/token/, client_id: c, client_secret: hunter2, params: {audience: shop, grant_type: account}}}", address)
	for name, err := range callEach(t, keys) {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOAuth2ParametersAreCheckedAndMasked(t *testing.T) {
	t.Parallel()
	const config = "url: h, read: {path: /l}, auth: {oauth2: {token_url: h, client_id: c, refresh_token: quiet1, params: {%s}}}"

	for _, name := range []string{"scope", "client_secret", "grant_type"} {
		if _, err := decodeInput(fmt.Sprintf(config, name+": x")); !strings.Contains(fmt.Sprint(err), "auth.oauth2.params: has "+name) {
			t.Errorf("%s: got %v", name, err)
		}
	}

	spec, err := decodeInput(fmt.Sprintf(config, "audience: shop, password: quiet2"))
	if err != nil {
		t.Fatal(err)
	}

	if shown := spec.Masked(); strings.Contains(shown, "quiet") || !strings.Contains(shown, "shop") {
		t.Errorf("shown as %s", shown)
	}
}
