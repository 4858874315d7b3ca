package gcs

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/security/access"
)

// standIn is the store, the token service and the metadata server. A token names the way it was obtained.
type standIn struct {
	url           string
	key           *rsa.PrivateKey
	authorization atomic.Value
	signIns       atomic.Int32
	isRefusing    atomic.Bool
}

var testKey = sync.OnceValues(func() (*rsa.PrivateKey, error) { return rsa.GenerateKey(rand.Reader, 2048) })

func startStandIn(t *testing.T) *standIn {
	key, err := testKey()
	check(t, err)

	s := &standIn{key: key}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.url = server.URL

	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "GOOGLE_") || name == "STORAGE_EMULATOR_HOST" {
			t.Setenv(name, "")
		}
	}

	t.Setenv("HOME", t.TempDir())
	t.Setenv("GCE_METADATA_HOST", server.Listener.Addr().String())
	return s
}

func (s *standIn) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	token := r.FormValue("refresh_token") + r.FormValue("subject_token")
	switch {
	case s.isRefusing.Load():
		w.WriteHeader(http.StatusUnauthorized)
		return
	case strings.HasPrefix(r.URL.Path, "/storage/"):
		s.authorization.Store(r.Header.Get("Authorization"))
		fmt.Fprint(w, `{"kind": "storage#objects"}`)
		return
	case r.URL.Path == "/computeMetadata/v1/instance/service-accounts/default/token":
		token = "machine"
	case s.hasSigned(r.FormValue("assertion")):
		token = "account"
	}

	s.signIns.Add(1)
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, `{"access_token": %q, "token_type": "Bearer", "expires_in": 3600}`, token)
}

func (s *standIn) hasSigned(jwt string) bool {
	ending := filepath.Ext(jwt)
	signature, _ := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(ending, "."))
	sum := sha256.Sum256([]byte(strings.TrimSuffix(jwt, ending)))
	return rsa.VerifyPKCS1v15(&s.key.PublicKey, crypto.SHA256, sum[:], signature) == nil
}

func (s *standIn) accountKey() string {
	private := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(s.key)})
	return fmt.Sprintf(`{"type": "service_account", "client_email": "a@example.test", "private_key": %q, "token_uri": %q}`, private, s.url)
}

func (s *standIn) federation(t *testing.T) string {
	return fmt.Sprintf(`{"type": "external_account", "audience": "a", "subject_token_type": "jwt", "token_url": %q, "credential_source": {"file": %q}}`, s.url, fileWith(t, "workload"))
}

func (s *standIn) open(t *testing.T, key string, rules *access.Rules) (blob.Store, error) {
	address := "gs://b?endpoint=" + s.url
	if key != "" {
		address += "&service_account_key=" + url.PathEscape(key)
	}

	at, err := Parse(address)
	check(t, err)
	return at.Open(t.Context(), blob.Options{Rules: rules})
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func fileWith(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	check(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func list(t *testing.T, store blob.Store) error {
	_, err := store.List(t.Context(), blob.Query{Limit: 1})
	return err
}

func TestCredentials(t *testing.T) {
	s := startStandIn(t)
	user := fmt.Sprintf(`{"type": "authorized_user", "client_id": "c", "refresh_token": "user", "token_uri": %q}`, s.url)
	for name, c := range map[string]struct{ variable, value, key, want string }{
		"key in the URL":      {"GOOGLE_APPLICATION_CREDENTIALS", fileWith(t, user), s.accountKey(), "Bearer account"},
		"key in a variable":   {"GOOGLE_SERVICE_ACCOUNT_KEY", s.accountKey(), "", "Bearer account"},
		"key in a file":       {"GOOGLE_SERVICE_ACCOUNT", fileWith(t, s.accountKey()), "", "Bearer account"},
		"login of a user":     {"GOOGLE_APPLICATION_CREDENTIALS", fileWith(t, user), "", "Bearer user"},
		"workload federation": {"GOOGLE_APPLICATION_CREDENTIALS", fileWith(t, s.federation(t)), "", "Bearer workload"},
		"metadata server":     {"GOOGLE_APPLICATION_CREDENTIALS", "", "", "Bearer machine"},
		"emulator":            {"STORAGE_EMULATOR_HOST", s.url, "", ""},
		"key of an emulator":  {"GOOGLE_SERVICE_ACCOUNT_KEY", `{"disable_oauth": true}`, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(c.variable, c.value)
			store, err := s.open(t, c.key, nil)
			check(t, err)

			s.signIns.Store(0)
			check(t, errors.Join(list(t, store), list(t, store)))
			if got := s.authorization.Load(); got != c.want || s.signIns.Load() > 1 {
				t.Errorf("%q after %d sign-ins, want %q", got, s.signIns.Load(), c.want)
			}
		})
	}
}

// First the metadata server isn't ready, then the store refuses the token.
func TestAFailedSignInIsAnOutage(t *testing.T) {
	s := startStandIn(t)
	store, err := s.open(t, "", nil)
	check(t, err)

	for round := range int32(2) {
		s.isRefusing.Store(true)
		if failure := store.Explain(list(t, store)); failure.Kind != blob.Outage || !strings.Contains(failure.Remedy, "check the credentials") {
			t.Errorf("%+v", failure)
		}

		s.isRefusing.Store(false)
		if check(t, list(t, store)); s.signIns.Load() != round+1 {
			t.Errorf("%d sign-ins in round %d", s.signIns.Load(), round)
		}
	}
}

func TestTheKeyOfARouteStaysWithinTheRules(t *testing.T) {
	s := startStandIn(t)
	if _, err := s.open(t, s.federation(t), nil); err == nil {
		t.Error("credentials that name a file were accepted")
	}

	rules, err := access.New(access.Options{Egress: []string{"allowed.test"}})
	check(t, err)
	store, err := s.open(t, s.accountKey(), rules)
	check(t, err)
	if err := list(t, store); !strings.Contains(fmt.Sprint(err), "--egress") || s.signIns.Load() > 0 {
		t.Errorf("%v after %d sign-ins", err, s.signIns.Load())
	}
}
