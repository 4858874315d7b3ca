package nats

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

// These errors quote nothing: what was given instead may be another secret.
var (
	errNoSeed = errors.New("not the seed of a user, which begins with SU")
	errNoJWT  = errors.New("no user JWT found")
)

var jwtPattern = regexp.MustCompile(`^eyJ[\w-]+\.[\w-]+\.[\w-]+$`)

// validateKeys checks the logins with a key. They go together with a password or a token, as auth callout needs.
func (c *Config) validateKeys() (errs []error) {
	var given []string
	for _, setting := range [][2]string{{"credentials_file", c.CredentialsFile}, {"nkey_file", c.NKeyFile}, {"nkey_seed", c.NKeySeed}} {
		if setting[1] != "" {
			given = append(given, setting[0])
		}
	}

	refuse := route.NewTextRefuser(&errs)
	if len(given) > 1 {
		refuse(true, given[1]+": there is "+given[0]+" too (keep one of them)")
	}

	hasNKey := c.NKeyFile != "" || c.NKeySeed != ""
	refuse(hasNKey && strings.Contains(c.URL, "@"), "url: has a user, which would replace the NKey (remove it)")

	return errs
}

// keyOption returns the login with a key, or nil. It reads files anew, so each connection gets renewed credentials.
func (c *Config) keyOption(rules *access.Rules) (nats.Option, error) {
	switch {
	case c.CredentialsFile != "":
		return loginFromFile(rules, "credentials_file", c.CredentialsFile, loginWithCredentials)
	case c.NKeyFile != "":
		return loginFromFile(rules, "nkey_file", c.NKeyFile, loginWithSeed)
	case c.NKeySeed != "":
		option, err := loginWithSeed(c.NKeySeed)
		if err != nil {
			return nil, connectors.Permanent(fmt.Errorf("nkey_seed: %w", err), "")
		}

		return option, nil
	}

	return nil, nil
}

func loginFromFile(rules *access.Rules, setting, name string, parse func(text string) (nats.Option, error)) (nats.Option, error) {
	content, err := rules.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", setting, err)
	}

	option, err := parse(string(content))
	if err != nil {
		return nil, fmt.Errorf("%s: %s: %w", setting, name, err)
	}

	return option, nil
}

// loginWithCredentials checks the JWT, since the library would send any other text to the server.
func loginWithCredentials(text string) (nats.Option, error) {
	jwt, err := nkeys.ParseDecoratedJWT(normalizeLines(text))
	if err != nil || !jwtPattern.MatchString(jwt) {
		return nil, errNoJWT
	}

	key, err := nkeys.ParseDecoratedUserNKey(normalizeLines(text))
	if err != nil {
		return nil, errNoSeed
	}

	return nats.UserJWT(func() (string, error) { return jwt, nil }, key.Sign), nil
}

func loginWithSeed(text string) (nats.Option, error) {
	key, err := nkeys.ParseDecoratedUserNKey(normalizeLines(text))
	if err != nil {
		return nil, errNoSeed
	}

	public, err := key.PublicKey()
	if err != nil {
		return nil, errNoSeed
	}

	return nats.Nkey(public, key.Sign), nil
}

// normalizeLines undoes what editors do to a file. The parser needs plain line ends, also after the last line.
func normalizeLines(text string) []byte {
	return []byte(strings.Trim(strings.ReplaceAll(text, "\r\n", "\n"), "\ufeff \t\n") + "\n")
}
