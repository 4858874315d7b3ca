package oauth_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/dial/oauth"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

const token = `{"access_token":"t","expires_in":3600}`

// provider notes the path and the form of login of each request.
type provider struct {
	requests []string
	settings oauth.Settings
}

func newProvider(t *testing.T, answer func(login string, r *http.Request) (int, string)) *provider {
	p := new(provider)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		login := r.URL.Path + " form"
		if _, _, ok := r.BasicAuth(); ok {
			login = r.URL.Path + " basic"
		}

		p.requests = append(p.requests, login)
		status, body := answer(login, r)

		if w.Header().Set("Content-Type", "application/json"); status == http.StatusTooManyRequests {
			w.Header().Set("RateLimit", `"hour";r=0;t=60`)
		}

		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}))
	t.Cleanup(server.Close)

	p.settings = oauth.Settings{
		URLs: []string{server.URL + "/t", server.URL + "/t/"}, ClientID: "c", Secret: "hunter2", Keys: "oauth2",
		Sender: func() (*http.Client, error) { return server.Client(), nil },
	}

	return p
}

func TestEachFormOfLoginIsTriedAndTheAcceptedOneRemembered(t *testing.T) {
	for prefersForm, order := range map[bool][]string{
		true:  {"/t form", "/t basic", "/t/ form", "/t/ basic"},
		false: {"/t basic", "/t form", "/t/ basic", "/t/ form"},
	} {
		for i, accepted := range order {
			for _, refusal := range []int{200, 401, 404, 500} {
				p := newProvider(t, func(login string, _ *http.Request) (int, string) {
					if login == accepted {
						return http.StatusOK, token
					}

					return refusal, "<html>"
				})
				p.settings.PrefersForm = prefersForm

				client := oauth.NewClient()
				_, first := client.Token(t.Context(), &p.settings)
				client.Forget()
				_, second := client.Token(t.Context(), &p.settings)

				if want := append(slices.Clone(order[:i+1]), accepted); first != nil || second != nil || !slices.Equal(p.requests, want) {
					t.Errorf("after %d: got %q, want %q: %v, %v", refusal, p.requests, want, first, second)
				}
			}
		}
	}
}

func TestABusyProviderIsAskedOnce(t *testing.T) {
	p := newProvider(t, func(string, *http.Request) (int, string) { return http.StatusTooManyRequests, "{}" })

	_, err := oauth.NewClient().Token(t.Context(), &p.settings)
	if len(p.requests) != 1 || oauth.IsFinal(err) || fault.PauseOf(err) != time.Minute {
		t.Errorf("%q, pause %v: %v", p.requests, fault.PauseOf(err), err)
	}
}

func TestARefusalNamesEachDifferentAnswer(t *testing.T) {
	p := newProvider(t, func(_ string, r *http.Request) (int, string) {
		if r.URL.Path == "/t" {
			return http.StatusNotFound, "hunter2"
		}

		return http.StatusBadRequest, fmt.Sprintf(`{"error":"invalid_grant","error_description":%q}`, r.Header.Get("Authorization"))
	})
	p.settings.Quotes, p.settings.RefreshToken = true, "expired"

	const want = `answered 404 Not Found, and to another form of login 400 Bad Request: invalid_grant "Basic ***" (get a new refresh token`
	if _, err := oauth.NewClient().Token(t.Context(), &p.settings); !oauth.IsFinal(err) || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v", err)
	}
}

func TestARefreshTokenServesUnlessItRotates(t *testing.T) {
	for returned, rotates := range map[string]bool{"": false, "first": false, "second": true} {
		p := newProvider(t, func(_ string, r *http.Request) (int, string) {
			if _ = r.ParseForm(); r.PostForm.Encode() != "audience=a&grant_type=refresh_token&refresh_token=first" {
				t.Errorf("got %v", r.PostForm)
			}

			return http.StatusOK, fmt.Sprintf(`{"access_token":"t","refresh_token":%q}`, returned)
		})
		p.settings.RefreshToken, p.settings.Params = "first", map[string]string{"audience": "a"}
		p.settings.URLs[0] += "?" + returned // a port may be used twice

		for range 2 {
			_, err := oauth.NewClient().Token(t.Context(), &p.settings)
			if (err != nil) != rotates || rotates && (fault.Classify(err) != fault.ClassPermanent || strings.Contains(err.Error(), returned)) {
				t.Errorf("%q: %v", returned, err)
			}
		}

		if rotates && len(p.requests) != 1 {
			t.Errorf("a replaced token was sent again: %q", p.requests)
		}
	}
}
