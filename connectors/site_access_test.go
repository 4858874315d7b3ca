package connectors_test

import (
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/route"
)

func limitedSite(t *testing.T, options route.AccessOptions) connectors.Site {
	t.Helper()
	limits, err := route.NewAccess(options)
	if err != nil {
		t.Fatal(err)
	}

	return connectors.Site{Spec: &route.Spec{Access: limits}}
}

func isDenied(err error) bool {
	return errors.As(err, new(*route.AccessError)) && connectors.Classify(err) == connectors.ClassPermanent
}

func TestTheHTTPClientOfASiteObeysTLSAndTheLimits(t *testing.T) {
	t.Parallel()
	forbidden := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the forbidden server got a request") }))
	defer forbidden.Close()
	allowed := httptest.NewUnstartedServer(http.RedirectHandler(forbidden.URL, http.StatusFound))
	allowed.Config.ErrorLog = log.New(io.Discard, "", 0)
	allowed.StartTLS()
	defer allowed.Close()

	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: allowed.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}

	address := allowed.Listener.Addr().String()
	site := limitedSite(t, route.AccessOptions{FileRoots: []string{filepath.Dir(ca)}, Egress: []string{address}})
	get := func(block connectors.TLS, url string) (int, error) {
		client, err := site.HTTPClient(block)
		if err != nil {
			return 0, err
		}
		defer client.CloseIdleConnections()

		request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
		response, err := client.Do(request)
		if err != nil {
			return 0, err
		}

		return response.StatusCode, response.Body.Close()
	}

	if status, err := get(connectors.TLS{CAFile: ca, Required: true}, allowed.URL); status != http.StatusFound {
		t.Errorf("a redirect: %d, %v", status, err)
	}

	if _, err := get(connectors.TLS{}, forbidden.URL); !isDenied(err) {
		t.Errorf("a forbidden address: %v", err)
	}

	if _, err := get(connectors.TLS{CAFile: filepath.Join(t.TempDir(), "ca.pem")}, allowed.URL); !isDenied(err) {
		t.Errorf("a forbidden file: %v", err)
	}

	if _, err := get(connectors.TLS{}, allowed.URL); !errors.As(err, new(*tls.CertificateVerificationError)) {
		t.Errorf("an unknown authority: %v", err)
	}

	if _, err := site.Dial(t.Context(), address, connectors.TLS{Required: true}); !errors.As(err, new(*tls.CertificateVerificationError)) {
		t.Errorf("Dial with an unknown authority: %v", err)
	}

	if _, err := get(connectors.TLS{Required: true}, "http://"+address); connectors.Classify(err) != connectors.ClassPermanent {
		t.Errorf("http:// with tls.required: %v", err)
	}

	if _, err := get(connectors.TLS{CAFile: ca, KeyFile: ca}, allowed.URL); connectors.Classify(err) != connectors.ClassPermanent {
		t.Errorf("a key without a certificate: %v", err)
	}
}

func TestASiteReadsSecretsWithinTheLimits(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	site := limitedSite(t, route.AccessOptions{FileRoots: []string{dir}})
	path := filepath.Join(dir, "token")
	for text, want := range map[string]string{"a b": "a b", " a \r\n": " a ", "\n": ""} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}

		if got, err := site.ReadSecret(path); got.Reveal() != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q, %v", text, got.Reveal(), err)
		}
	}

	if _, err := limitedSite(t, route.AccessOptions{}).ReadSecret(path); !isDenied(err) {
		t.Errorf("a forbidden file: %v", err)
	}
}

func TestAMaskedErrorKeepsItsClassAndItsRows(t *testing.T) {
	t.Parallel()
	site := limitedSite(t, route.AccessOptions{})
	rows := &connectors.RowsError{}
	rows.Add(3, connectors.Connection(errors.New("dial db://me:hunter2@host")))
	err := site.MaskError(fmt.Errorf("write: %w", rows))

	got, ok := errors.AsType[*connectors.RowsError](err)
	if !ok || connectors.Classify(got.Rows[0].Err) != connectors.ClassConnection || strings.Contains(fmt.Sprint(err, got), "hunter2") {
		t.Errorf("got %v with the rows %v", err, got)
	}
}

func TestTheCauseOfAMaskedErrorDoesNotUnmaskIt(t *testing.T) {
	t.Parallel()
	missing := &fs.PathError{Op: "open", Path: "ftp://me:hunter2@host/in", Err: fs.ErrNotExist}
	err := limitedSite(t, route.AccessOptions{}).MaskError(missing)

	if got := connectors.NewRegistry(nil, nil).Diagnose(cause.At(cause.Input, err)); got != (cause.Cause{Kind: cause.Missing, Side: cause.Input}) {
		t.Errorf("got %+v for %q", got, err)
	}
}
