package http_test

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// echoHeaders returns a service that answers with these headers of a request.
func echoHeaders(t *testing.T, names ...string) *service {
	return newService(t, func(w http.ResponseWriter, r *http.Request) {
		for _, name := range names {
			_, _ = fmt.Fprintf(w, "[%s]", r.Header.Get(name))
		}
	})
}

func replyTo(t *testing.T, url, keys string, batch *message.Batch) string {
	t.Helper()
	replies := message.NewBatch()

	if err := openWriter(t, url, keys).WriteReply(t.Context(), batch, 0, 1, replies); err != nil {
		return err.Error()
	}

	return string(replies.Payload(0))
}

func TestOnlyJSONWithoutATypeIsSentAsJSON(t *testing.T) {
	t.Parallel()
	s := echoHeaders(t, "Content-Type")

	for body, want := range map[string]string{` {"a":1}`: "[application/json]", "[]": "[application/json]", "[INFO] up": "[]", `{"a":`: "[]", "21.5": "[]", "": "[]"} {
		expect(t, body, replyTo(t, s.URL, "", batchOf(body)), want)
	}

	typed := batchOf("{}")
	typed.AddText("content-type", "a/b")
	expect(t, "metadata", replyTo(t, s.URL, "", typed), "[a/b]")
	expect(t, "setting", replyTo(t, s.URL, ", custom_headers: {content-type: c/d}", batchOf("{}")), "[c/d]")
	expect(t, "compressed", replyTo(t, s.URL, ", compression: gzip, compression_threshold_bytes: 0", batchOf("{}")), "[application/json]")
}

func TestAnOAuth2TokenIsSharedAndRenewed(t *testing.T) {
	t.Parallel()
	var issued, oldest atomic.Int64
	tokens := newService(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = fmt.Fprintf(w, `{"access_token": "token-%d", "expires_in": 3600}`, issued.Add(1))
	})
	s := newService(t, func(w http.ResponseWriter, r *http.Request) {
		var number int64
		if _, err := fmt.Sscanf(r.Header.Get("Authorization"), "Bearer token-%d", &number); err != nil || number < oldest.Load() {
			http.Error(w, r.Header.Get("Authorization"), http.StatusUnauthorized)
		}
	})

	writer := openWriter(t, s.URL, ", auth: {oauth2: {client_id: c, client_secret: s, token_url: "+tokens.URL+"}}")
	for _, number := range []int64{1, 2} {
		oldest.Store(number)
		if err := writer.Write(t.Context(), batchOf("a"), 0, 1); err != nil || writer.Write(t.Context(), batchOf("b", "c"), 0, 2) != nil || issued.Load() != number {
			t.Errorf("%d tokens, want %d: %v", issued.Load(), number, err)
		}
	}

	oldest.Store(100)
	if said := fmt.Sprint(writer.Write(t.Context(), batchOf("d"), 0, 1)); !strings.Contains(said, "401") || strings.Contains(said, "token-") {
		t.Errorf("got %s", said)
	}
}

func TestARequestIsSignedForAWS(t *testing.T) {
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	s := echoHeaders(t, "X-Amz-Content-Sha256", "Authorization")

	got := replyTo(t, s.URL, ", auth: {aws_sigv4: {region: r, service: execute-api, access_key: id, secret_key: dummy}}", batchOf("{}"))
	if !strings.HasPrefix(got, fmt.Sprintf("[%x][AWS4-HMAC-SHA256 Credential=id/", sha256.Sum256([]byte("{}")))) || !strings.Contains(got, "content-length;content-type;host;") {
		t.Errorf("got %s", got)
	}
}

func TestLoginsAndSecretURLsAreRefusedWhereTheyCannotWork(t *testing.T) {
	t.Parallel()
	const auth = "auth: {oauth2: {client_id: c, token_url: h}}"

	for text, want := range map[string]string{
		"input: {http: {url: '127.0.0.1:80', " + auth + "}}":                            "is only for an output",
		"input: {http: {url: '${secret:env:A}'}}":                                       "a reference to a secret is only allowed",
		"{input: {static: x}, output: {http: {url: h, bearer_token: t, " + auth + "}}}": "another login",
	} {
		if _, err := route.DecodeRoute("r", text, builtin.Registry()); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v", text, err)
		}
	}
}

func TestASecretURLIsSentButNeverShown(t *testing.T) {
	var requested atomic.Value
	s := newService(t, func(w http.ResponseWriter, r *http.Request) {
		requested.Store(r.RequestURI)
		w.Header().Set("Location", "/v2"+r.URL.Path)
		http.Error(w, "Cannot POST "+r.URL.Path+" or "+r.RequestURI, http.StatusMovedPermanently)
	})

	for _, c := range []struct{ url, secret, want string }{
		{"${secret:env:HOOK}", s.URL + "/quiet/word?k=quiet", "/quiet/word?k=quiet"},
		{"${secret:env:HOOK}/${payload:id}", s.URL + "/quiet", "/quiet/7"},
		{s.URL + "/bot${secret:env:HOOK}/send", "1:quiet/a b?${x}", "/bot1:quiet/a%20b%3F$%7Bx%7D/send"},
		{s.URL + "/a?c=${secret:env:HOOK}", "quiet&b", "/a?c=quiet%26b"},
	} {
		t.Setenv("HOOK", c.secret)
		said := replyTo(t, c.url, "", batchOf(`{"id":7}`))

		spec := decode(t, `static: "x"`, fmt.Sprintf("http: {url: %q}", c.url))
		filled, err := spec.WithSecrets()

		if err != nil || requested.Load() != c.want || !strings.Contains(said, "301") || strings.Contains(said+filled.Normalized()+filled.Output.Label(), "quiet") {
			t.Fatalf("%s: requested %v, and said %s, %v", c.url, requested.Load(), said, err)
		}

		expect(t, "fingerprints", filled.Output.TargetFingerprint()+filled.Output.Fingerprint(), spec.Output.TargetFingerprint()+spec.Output.Fingerprint())
	}
}
