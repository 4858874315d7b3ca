package azure

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/security/access"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func fileWith(t *testing.T, content []byte) string {
	path := filepath.Join(t.TempDir(), "file")
	check(t, os.WriteFile(path, content, 0o600))
	return path
}

// setVariables replaces all variables of Azure with a list of NAME=value.
func setVariables(t *testing.T, list string) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AZUR") {
			t.Setenv(name, "")
			check(t, os.Unsetenv(name))
		}
	}

	for variable := range strings.FieldsSeq(list) {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
}

// serveAzure is the store, Entra ID and the service of managed identities. A token repeats what it was given for,
// and a listing has the token as its only name.
func serveAzure(w http.ResponseWriter, r *http.Request) {
	const token = `{"access_token": %q, "token_type": "Bearer", "expires_in": 3600}`
	switch {
	case r.URL.Path == "/c" && slices.Equal(r.Header.Values("X-Ms-Version"), []string{apiVersion}):
		fmt.Fprintf(w, "<EnumerationResults><Blobs><Blob><Name>%s</Name></Blob></Blobs></EnumerationResults>", r.Header.Get("Authorization"))
	case strings.HasSuffix(r.URL.Path, "openid-configuration"):
		fmt.Fprintf(w, `{"token_endpoint": "%[1]s/token", "authorization_endpoint": "%[1]s/authorize", "issuer": "%[1]s/v2.0"}`, "https://"+r.Host+"/t")
	case r.URL.Path == "/identity":
		fmt.Fprintf(w, token, "machine:"+r.FormValue("client_id"))
	case r.FormValue("client_secret") == "hunter2":
		http.Error(w, `{"error": "invalid_client"}`, http.StatusUnauthorized)
	default:
		fmt.Fprintf(w, token, r.FormValue("client_id")+":"+r.FormValue("client_secret")+r.FormValue("client_assertion"))
	}
}

func TestIdentities(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(serveAzure))
	defer server.Close()
	t.Setenv("SSL_CERT_FILE", fileWith(t, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))

	// Whatever the SDK tries, it reaches only this server.
	rules, err := access.New(access.Options{Egress: []string{server.Listener.Addr().String()}})
	check(t, err)
	defer func(original http.RoundTripper) { http.DefaultTransport = original }(http.DefaultTransport)
	http.DefaultTransport = &http.Transport{DialContext: (&access.Dialer{Rules: rules}).DialContext}
	common := fmt.Sprintf("AZURE_STORAGE_ENDPOINT=%[1]s AZURE_AUTHORITY_HOST=%[1]s IDENTITY_ENDPOINT=%[1]s/identity IDENTITY_HEADER=h AZURE_TOKEN_CREDENTIALS=prod ", server.URL)

	for name, c := range map[string]struct{ query, variables, want string }{
		"principal of the route": {"tenant_id=t&client_id=route&client_secret=s", "AZURE_STORAGE_KEY=a2V5", "Bearer route:s"},
		"principal of the node":  {"", "AZURE_STORAGE_TENANT_ID=t AZURE_STORAGE_CLIENT_ID=node AZURE_STORAGE_CLIENT_SECRET=s", "Bearer node:s"},
		"workload identity":      {"", "AZURE_TENANT_ID=t AZURE_CLIENT_ID=pod AZURE_FEDERATED_TOKEN_FILE=" + fileWith(t, []byte("jwt")), "Bearer pod:jwt"},
		"managed identity":       {"", "", "Bearer machine:"},
		"assigned identity":      {"", "AZURE_STORAGE_CLIENT_ID=chosen", "Bearer machine:chosen"},
		"token":                  {"", "AZURE_STORAGE_TOKEN=fixed", "Bearer fixed"},
		"key":                    {"", "AZURE_STORAGE_ACCOUNT_NAME=a AZURE_STORAGE_ACCESS_KEY=a2V5", "SharedKey a:"},
		"wrong secret":           {"tenant_id=t&client_id=route&client_secret=hunter2", "", "check the credentials"},
	} {
		t.Run(name, func(t *testing.T) {
			setVariables(t, common+c.variables)
			at, err := Parse("az://c?" + c.query)
			check(t, err)
			store, err := at.Open(t.Context(), blob.Options{Rules: rules})
			check(t, err)
			defer store.Close()

			page, err := store.List(t.Context(), blob.Query{Limit: 1})
			if got := fmt.Sprint(page.Objects, err, store.Explain(err)); !strings.Contains(got, c.want) || strings.Contains(got, "hunter2") {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

// No case sends a request.
func TestTheEnvironmentCompletesAURL(t *testing.T) {
	const connection = "AZURE_STORAGE_CONNECTION_STRING="
	for _, c := range []struct{ account, variables, want string }{
		{"", "", "the storage account is unknown"},
		{"", "AZURE_STORAGE_ACCOUNT=a AZURE_STORAGE_SAS_KEY=sig=s", "https://a.blob.core.windows.net [sig=s]"},
		{"", connection + "AccountName=a;AccountKey=k==;EndpointSuffix=example.test", "https://a.blob.example.test [k==]"},
		{"b", connection + "BlobEndpoint=https://a.blob.core.windows.net/;SharedAccessSignature=sig=s", "https://b.blob.core.windows.net []"},
		{"", connection + "UseDevelopmentStorage=true", "http://127.0.0.1:10000/devstoreaccount1 [Eby8"},
		{"", connection + "nonsense", "needs AccountKey"},
		{"", "AZURE_STORAGE_USE_EMULATOR=1 AZURITE_BLOB_STORAGE_URL=http://azurite.test/", "http://azurite.test/devstoreaccount1 [Eby8"},
	} {
		setVariables(t, c.variables)
		s := settings{account: c.account}
		err := s.complete(nil)
		if got := fmt.Sprintf("%s [%s] %v", s.endpoint, s.key+s.signature, err); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", c.variables, got, c.want)
		}
	}
}
