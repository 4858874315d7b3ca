package gcs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"cloud.google.com/go/compute/metadata"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/google"
	"golang.org/x/sync/singleflight"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/rest"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/internal/security/access"
)

const scope = "https://www.googleapis.com/auth/devstorage.read_write"

// configure chooses the endpoint and the credentials. The URL comes before the environment.
func (s *store) configure(ctx context.Context, parameters blob.Parameters, rules *access.Rules) (err error) {
	emulator := rest.Variable("STORAGE_EMULATOR_HOST")
	if emulator != "" && !strings.Contains(emulator, "://") {
		emulator = "http://" + emulator
	}

	// mq-bridge takes these two settings from the key of a service account.
	var extra struct {
		Endpoint    string `json:"gcs_base_url"`
		IsAnonymous bool   `json:"disable_oauth"`
	}

	switch key := []byte(parameters["service_account_key"]); {
	case len(key) > 0:
		if _, err := serviceAccount(ctx, key); err != nil {
			return err
		}

		s.tokens = &tokenCache{client: s.client.ForSignIn(true), find: func(ctx context.Context) (oauth2.TokenSource, error) { return serviceAccount(ctx, key) }}
	case parameters["anonymous"] != "", emulator != "", rest.IsOn("GOOGLE_SKIP_SIGNATURE"):
	default:
		if err := access.Google.CheckIdentity(rules); err != nil && s.at.Server != "" {
			return err
		}

		key, _ = nodeKey() // nodeCredentials reports what is wrong with it
		if _ = json.Unmarshal(key, &extra); extra.IsAnonymous {
			break
		}

		if _, err := nodeCredentials(ctx); err != nil {
			return err
		}

		s.tokens = &tokenCache{client: s.client.ForSignIn(false), find: nodeCredentials}
	}

	s.endpoint, err = rest.Endpoint(cmp.Or(s.at.Server, emulator, rest.Variable("GOOGLE_BASE_URL"), extra.Endpoint, defaultEndpoint))
	return err
}

// serviceAccount accepts no other type of credentials. Those can name files and programs of the node.
func serviceAccount(ctx context.Context, key []byte) (oauth2.TokenSource, error) {
	config, err := google.JWTConfigFromJSON(key, scope)
	if err != nil {
		return nil, errors.New(`the key of the service account must be JSON with "type": "service_account"`)
	}

	return config.TokenSource(ctx), nil
}

// nodeKey returns the key of a service account from the variables of mq-bridge. It may be empty.
func nodeKey() ([]byte, error) {
	if path := rest.Variable("GOOGLE_SERVICE_ACCOUNT", "GOOGLE_SERVICE_ACCOUNT_PATH"); path != "" {
		if strings.HasPrefix(path, "{") { // the error of a file would show it
			return nil, errors.New("GOOGLE_SERVICE_ACCOUNT must name a file (put JSON into GOOGLE_SERVICE_ACCOUNT_KEY)")
		}

		return limit.ReadFile(path, limit.SettingsBytes)
	}

	return []byte(rest.Variable("GOOGLE_SERVICE_ACCOUNT_KEY")), nil
}

// nodeCredentials finds the identity of the node. It sends no request.
func nodeCredentials(ctx context.Context) (oauth2.TokenSource, error) {
	key, err := nodeKey()
	if err != nil {
		return nil, err
	}

	if len(key) > 0 {
		return serviceAccount(ctx, key)
	}

	path := rest.Variable("GOOGLE_APPLICATION_CREDENTIALS")
	if strings.HasPrefix(path, "{") {
		return nil, errors.New("GOOGLE_APPLICATION_CREDENTIALS must name a file (put JSON into GOOGLE_SERVICE_ACCOUNT_KEY)")
	}

	home, _ := os.UserHomeDir()
	if _, err := os.Stat(filepath.Join(home, ".config", "gcloud", "application_default_credentials.json")); err != nil && path == "" {
		return machineAccount{ctx}, nil
	}

	found, err := google.FindDefaultCredentials(ctx, scope)
	if err != nil {
		return nil, err
	}

	return found.TokenSource, nil
}

// machineAccount asks the metadata server. The source of the library looks for that server once in the life
// of a process, but in a new pod it may not answer yet.
type machineAccount struct{ ctx context.Context }

func (m machineAccount) Token() (*oauth2.Token, error) {
	text, err := metadata.GetWithContext(m.ctx, "instance/service-accounts/default/token")
	if err != nil {
		return nil, fmt.Errorf("no credentials are set, and the metadata server has none: %w", err)
	}

	var token oauth2.Token
	if json.Unmarshal([]byte(text), &token) != nil || token.AccessToken == "" {
		return nil, errors.New("the metadata server has sent no token")
	}

	token.Expiry = time.Now().Add(time.Duration(token.ExpiresIn) * time.Second)
	return &token, nil
}

// tokenCache finds the credentials again for each new token, so a key file can be rotated.
type tokenCache struct {
	client  *http.Client
	find    func(context.Context) (oauth2.TokenSource, error)
	token   atomic.Pointer[oauth2.Token]
	renewal singleflight.Group
}

func (c *tokenCache) forget() { c.token.Store(nil) }

// authorize adds a token to a request. Requests share a sign-in, but each may stop waiting for it.
func (c *tokenCache) authorize(request *http.Request) error {
	token := c.token.Load()
	if !token.Valid() {
		select {
		case <-request.Context().Done():
			return request.Context().Err()
		case result := <-c.renewal.DoChan("", c.signIn):
			if result.Err != nil {
				return rest.SignInError{Err: result.Err}
			}

			token = result.Val.(*oauth2.Token)
		}
	}

	token.SetAuthHeader(request)
	return nil
}

func (c *tokenCache) signIn() (any, error) {
	ctx, cancel := context.WithTimeout(context.WithValue(context.Background(), oauth2.HTTPClient, c.client), rest.SignInTimeout)
	defer cancel()

	source, err := c.find(ctx)
	if err != nil {
		return nil, err
	}

	token, err := source.Token()
	c.token.Store(token)
	return token, err
}
