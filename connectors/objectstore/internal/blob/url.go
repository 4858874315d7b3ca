package blob

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// Parameters are those of a URL. None has an empty value.
type Parameters map[string]string

// ParseURL splits a URL. Its errors contain no secrets.
func ParseURL(raw string) (*url.URL, Parameters, error) {
	address, query, _ := strings.Cut(raw, "?")
	u, err := url.Parse(address)
	if err != nil || strings.Contains(raw, "#") {
		return nil, nil, errors.New("the URL is malformed: write # as %23, and % as %25")
	}

	parameters, err := ParseQuery(query)
	return u, parameters, err
}

// parameterName tells a name from a piece of a secret, which errors must not show.
var parameterName = regexp.MustCompile(`^[a-z_]{1,32}$`)

// ParseQuery keeps a plus, since keys in base64 have them.
func ParseQuery(query string) (Parameters, error) {
	parameters := Parameters{}
	for pair := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' }) {
		name, escaped, hasValue := strings.Cut(pair, "=")
		value, err := url.PathUnescape(escaped)
		if err != nil || !hasValue || !parameterName.MatchString(name) {
			return nil, errors.New("the parameters of the URL are malformed: write name=value, with a percent-encoded value")
		}

		if value == "" || parameters[name] != "" {
			return nil, fmt.Errorf("parameter %q of the URL needs exactly one value", name)
		}

		parameters[name] = value
	}

	return parameters, nil
}

// Allow refuses all other parameters.
func (p Parameters) Allow(names ...string) error {
	for name := range p {
		if !slices.Contains(names, name) {
			return fmt.Errorf("the URL has an unknown parameter %q: it takes %s", name, strings.Join(names, ", "))
		}
	}

	return nil
}

// Login returns which of these ways to authenticate the URL has, or "". Another one is anonymous=true.
func (p Parameters) Login(names ...string) (string, error) {
	if value := p["anonymous"]; value != "" && value != "true" {
		return "", errors.New("the parameter anonymous can only be true")
	}

	given := slices.DeleteFunc(append([]string{"anonymous"}, names...), func(name string) bool { return p[name] == "" })
	if len(given) > 1 {
		return "", fmt.Errorf("the URL has %s: keep one of them", strings.Join(given, " and "))
	}

	return strings.Join(given, ""), nil
}
