package httpbulk

import (
	"encoding/base64"
	"net/url"
	"strings"

	"github.com/mqbridge/mqb/internal/dial/httplogin"
	"github.com/mqbridge/mqb/route"
)

// hasAuthorization reports whether a setting gives the header Authorization.
func (c *Config) hasAuthorization() bool {
	return httplogin.IsSet(c.Auth) || c.hasAuthorizationHeader()
}

func (c *Config) hasAuthorizationHeader() bool {
	for name := range c.Headers {
		if strings.EqualFold(name, "Authorization") {
			return true
		}
	}

	return false
}

// setUser turns user and password into a header. The settings come before those in the URL.
func (s *connection) setUser(inURL *url.Userinfo) {
	user := inURL.Username()
	password, _ := inURL.Password()
	if s.config.username != "" {
		user = s.config.username
	}

	if s.config.password != "" {
		password = s.config.password
	}

	if user+password == "" || s.config.hasAuthorization() {
		return
	}

	encoded := base64.StdEncoding.EncodeToString([]byte(user + ":" + password))
	s.headers.Set("Authorization", "Basic "+encoded)
	s.secrets = []route.Secret{route.Secret(password), route.Secret(encoded)}
}
