//go:build servers

package kafka

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// identityProvider issues tokens of alice for the client "bridge".
type identityProvider struct {
	url, ca string
	issued  atomic.Int32
}

// startProvider returns a provider that announces a lifetime in seconds. The tokens last longer, so
// that a slow machine doesn't let them expire.
func startProvider(t *testing.T, a *harness.Authority, tokens *harness.TokenIssuer, lifetime int) *identityProvider {
	t.Helper()
	p := &identityProvider{ca: a.CA}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, password, _ := r.BasicAuth()
		if id != "bridge" || password != secret || r.FormValue("grant_type") != "client_credentials" || r.FormValue("scope") != "read write" {
			http.Error(w, "refused "+r.Form.Encode(), http.StatusUnauthorized)
			return
		}

		p.issued.Add(1)
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token":%q,"expires_in":%d}`, tokens.Issue(t, "alice", time.Hour), lifetime)
	}))

	identity := a.Issue(t, "provider")
	certificate, err := tls.LoadX509KeyPair(identity.Cert, identity.Key)
	if err != nil {
		t.Fatal(err)
	}

	server.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	t.Cleanup(server.Close)

	p.url = server.URL
	return p
}

func (p *identityProvider) options(clientSecret string) [][2]string {
	return [][2]string{
		{"sasl.mechanism", "OAUTHBEARER"}, {"sasl.oauthbearer.method", "oidc"}, {"sasl.oauthbearer.token.endpoint.url", p.url},
		{"sasl.oauthbearer.client.id", "bridge"}, {"sasl.oauthbearer.client.secret", clientSecret}, {"sasl.oauthbearer.scope", "read write"},
		{"sasl.oauthbearer.extensions", "logicalCluster=lkc-1,identityPoolId=pool-1"}, {"https.ca.location", p.ca},
	}
}

func testOAuthBearer(t *testing.T, b *harness.KafkaBroker, a *harness.Authority, tokens *harness.TokenIssuer) {
	provider, valid := startProvider(t, a, tokens, 3600), tokens.Issue(t, "alice", time.Hour)
	expired, forged := tokens.Issue(t, "alice", -time.Hour), harness.NewTokenIssuer(t).Issue(t, "alice", time.Hour)
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte(valid+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		config  Config
		refusal string
	}{
		"token":    {Config{Token: valid}, ""},
		"file":     {Config{TokenFile: file}, ""},
		"client":   {Config{ConsumerOptions: provider.options(secret)}, ""},
		"expired":  {Config{Token: expired}, "the token has not expired"},
		"forged":   {Config{Token: forged}, "accept its issuer"},
		"no-file":  {Config{TokenFile: file + ".gone"}, "token_file"},
		"secret":   {Config{ConsumerOptions: provider.options("wrong-" + secret)}, "401 Unauthorized"},
		"stranger": {Config{ConsumerOptions: provider.options(secret)[:7]}, "set https.ca.location"},
		"msk":      {Config{Username: "key", Password: secret, ConsumerOptions: [][2]string{{"sasl.mechanism", "aws_msk_iam"}}}, "one that this listener offers"},
	} {
		var logged bytes.Buffer
		err := through(t, b.SASLSSL, "oauth-"+name, &logged, func(config *Config) {
			config.Token, config.TokenFile, config.ConsumerOptions = c.config.Token, c.config.TokenFile, c.config.ConsumerOptions
			config.Username, config.Password, config.TLS.CAFile = c.config.Username, c.config.Password, a.CA
		})

		said := fmt.Sprint(err, &logged)
		if (err == nil) != (c.refusal == "") || err != nil && connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(said, c.refusal) {
			t.Errorf("%s: %s: %v", name, connectors.Classify(err), err)
		}

		if strings.Contains(said, secret) || strings.Contains(said, valid[:30]) {
			t.Errorf("%s: a secret is in %s", name, said)
		}
	}

	t.Run("PositionsAndLettersShareOneToken", func(t *testing.T) { testSharedToken(t, b, startProvider(t, a, tokens, 3600)) })
	t.Run("AWriterRenewsItsToken", func(t *testing.T) { testRenewedToken(t, b, startProvider(t, a, tokens, 1)) })
}

func (p *identityProvider) logIn(c *Config, _ *route.Spec) {
	c.TLS.CAFile, c.ProducerOptions = p.ca, p.options(secret)
}

func testSharedToken(t *testing.T, b *harness.KafkaBroker, provider *identityProvider) {
	topic := b.Topic(t, 1)
	b.ProduceN(t, topic, 0, 0, 3)
	s := newTransactionSink(newTestSink(t, b.SASLSSL, topic, provider.logIn))
	defer s.Close()

	store, err := s.Store(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	if err := store.Swap(t.Context(), "oauth", 0, checkpoint.Record{V: 1, Version: 1}); err != nil {
		t.Fatal(err)
	}

	letters := 0
	err = s.ReadLetters(t.Context(), func(*letter.Letter) error {
		letters++
		return nil
	})
	if err != nil || letters != 3 || provider.issued.Load() != 1 {
		t.Errorf("%d letters, %d tokens, %v", letters, provider.issued.Load(), err)
	}
}

// The broker closes a connection that doesn't log in again in time.
func testRenewedToken(t *testing.T, b *harness.KafkaBroker, provider *identityProvider) {
	topic := b.Topic(t, 1)
	w := mustOpenSink(t, newTestSink(t, b.SASLSSL, topic, provider.logIn))
	written, before := 0, int32(0)
	harness.Eventually(t, time.Minute, func() error {
		if err := w.Write(t.Context(), payloads("a"), 0, 1); err != nil {
			t.Fatal(err)
		}

		if written++; written == 1 {
			before = provider.issued.Load()
		}

		if provider.issued.Load() == before {
			return fmt.Errorf("still %d tokens", before)
		}

		return nil
	})

	if got := consume(t, b, topic); len(got) != written {
		t.Errorf("%d records, want %d", len(got), written)
	}
}
