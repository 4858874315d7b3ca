package rest

import (
	"errors"
	"net/url"
	"os"
	"slices"
	"strings"
)

// Variable returns the first of these environment variables that has a value.
func Variable(names ...string) string {
	for _, name := range names {
		if value := strings.TrimSpace(os.Getenv(name)); value != "" {
			return value
		}
	}

	return ""
}

// IsOn reports whether an environment variable is true, in any spelling of mq-bridge.
func IsOn(name string) bool {
	return slices.Contains([]string{"1", "true", "on", "yes", "y"}, strings.ToLower(Variable(name)))
}

// Endpoint checks the address of a server, and returns its canonical spelling. It may be empty.
func Endpoint(raw string) (string, error) {
	if raw == "" {
		return "", nil
	}

	u, err := url.Parse(raw)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.User != nil || u.RawQuery+u.Fragment != "" {
		return "", errors.New("the endpoint must be http://host:port or https://host:port, without credentials or parameters")
	}

	return u.Scheme + "://" + strings.ToLower(u.Host) + strings.TrimSuffix(u.EscapedPath(), "/"), nil
}
