package route

import (
	"crypto/sha256"
	"fmt"
	"net/url"
	"strings"
)

// Some services, such as the webhooks of chats, have their secret in the URL. A field with the tag reference
// takes a reference for any part of its URL, or for all of it. Its connector must mask the URL in errors.

// minURLPartBytes is the length from which a part of a secret URL is masked by itself. Shorter ones are
// words such as "services".
const minURLPartBytes = 12

// valueInURL returns what replaces a reference that follows the text before.
func (d *decoder) valueInURL(reference secretReference, before string) string {
	value, isRead := d.secretValues[reference]
	if !isRead {
		sum := sha256.Sum256([]byte(reference))
		if value = fmt.Sprintf("%x.invalid", sum[:8]); before == "" {
			value = "https://" + value
		}
	}

	_, afterScheme, _ := strings.Cut(before, "://")
	isPassword := strings.Contains(afterScheme, ":") && !strings.Contains(afterScheme, "/")

	switch {
	case before == "":
		return strings.ReplaceAll(value, "${", "$%7B") // it is not a template
	case isPassword || strings.Contains(before, "?"):
		return escapeInQuery(value)
	}

	return escapeInPath(value)
}

func escapeInQuery(value string) string {
	return strings.ReplaceAll(url.QueryEscape(value), "+", "%20")
}

// escapeInPath keeps slashes, since a secret may have several segments.
func escapeInPath(value string) string { return strings.ReplaceAll(url.PathEscape(value), "%2F", "/") }

// secretsInURLs returns the forms in which errors and answers may quote values that are a URL, or a part of one.
func (r *secretReferences) secretsInURLs() (secrets []Secret) {
	for _, value := range r.values {
		secrets = append(secrets, Secret(escapeInPath(value)), Secret(escapeInQuery(value)))

		parts := strings.FieldsFunc(value, func(c rune) bool { return strings.ContainsRune("/?&=#@", c) })
		if address, err := url.Parse(value); err == nil && address.Host != "" {
			password, _ := address.User.Password()
			parts = append(parts, strings.Split(address.Path, "/")...)
			secrets = append(secrets, Secret(address.Host), Secret(address.Hostname()), Secret(password),
				Secret(address.RequestURI()), Secret(address.Path), Secret(address.RawQuery))
		}

		for _, part := range parts {
			if len(part) >= minURLPartBytes {
				secrets = append(secrets, Secret(part))
			}
		}
	}

	return secrets
}

// textWithReferences returns the value of an endpoint's key as it is written, if it has references for parts of a URL.
func (e *Endpoint) textWithReferences(key string) (text string, ok bool) {
	n := e.source
	for _, name := range []string{e.Type, key} {
		if n == nil || n.findEntry(name) == nil {
			return "", false
		}

		n = n.findEntry(name).value
	}

	return n.text, n.isFilled && n.isSecretURL
}
