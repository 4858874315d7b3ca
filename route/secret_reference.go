package route

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// A route can name a secret instead of containing it: ${secret:file:PATH} or ${secret:env:NAME}.
// The stored route keeps the reference, and the node reads the value when it opens the route.
//
// A reference is only allowed where Masked hides the value, and in the URLs of secret_url.go. So the value can't
// change a fingerprint or a guarantee, and a route can be checked on a machine that doesn't have the secret.

// secretPattern matches a reference and its escaped form. ${secret:-text} is a variable with a default.
var secretPattern = regexp.MustCompile(`\$?\$\{secret:[^-}][^}]*\}`)

const (
	secretInFile     = "file"
	secretInVariable = "env"

	misplacedSecret     = "a reference to a secret is only allowed in a password, token, key or secret header"
	misplacedSecretHint = "in a URL, use it for the password alone: postgres://app:${secret:file:/run/secrets/db}@host/db"
)

// ErrSecretsNotRead means that a route was opened without Spec.WithSecrets.
var ErrSecretsNotRead = errors.New("the secrets of the route have not been read")

// secretReference is the text of a reference, such as ${secret:env:TOKEN}.
type secretReference string

func (r secretReference) split() (kind, name string) {
	kind, name, _ = strings.Cut(string(r[len("${secret:"):len(r)-1]), ":")
	return kind, name
}

// check reports whether the reference is well-formed and allowed. It doesn't read the secret.
func (r secretReference) check(rules *Access) error {
	switch kind, name := r.split(); {
	case kind == secretInFile && name != "":
		return rules.CheckSecretFile(name)
	case kind == secretInVariable && name != "":
		return rules.CheckVariable(name)
	}

	return &AccessError{Reason: string(r) + " names no file and no variable", Hint: "write ${secret:file:PATH} or ${secret:env:NAME}"}
}

func (r secretReference) read(rules *Access) (string, error) {
	kind, name := r.split()
	if kind == secretInFile {
		return rules.ReadSecretFile(name)
	}

	return rules.ReadSecretVariable(name)
}

// placeholder replaces a secret that hasn't been read. It has the form of an encryption key, which is
// the only secret whose form is checked.
func (r secretReference) placeholder() string {
	sum := sha256.Sum256([]byte(r))
	return base64.StdEncoding.EncodeToString(sum[:])
}

// secretReferences are the references of a route.
type secretReferences struct {
	types Types
	list  []secretReference
	// decoded are the specs that decoding the route again would give. A changed copy is not one of them.
	decoded []*Spec
	// values is nil until the secrets are read.
	values map[secretReference]string
}

// fillSecrets returns the text of a scalar with values or placeholders for its references. n keeps the
// references, so that Normalized has no values. It returns "" after an error.
func (d *decoder) fillSecrets(n *node, path, key string) string {
	rest := n.text
	var text strings.Builder
	var placeholders []string
	for at := secretPattern.FindStringIndex(rest); at != nil; at = secretPattern.FindStringIndex(rest) {
		reference := secretReference(rest[at[0]:at[1]])
		text.WriteString(rest[:at[0]])
		rest = rest[at[1]:]
		if reference.isEscaped() {
			text.WriteString(string(reference))
			continue
		}

		if err := reference.check(d.access); err != nil {
			d.failDenied(n, path, err)
			return ""
		}

		if d.secrets = append(d.secrets, reference); n.isSecretURL {
			text.WriteString(d.valueInURL(reference, text.String()))
			continue
		}

		value, isRead := d.secretValues[reference]
		if !isRead {
			value = reference.placeholder()
		}

		if strings.Contains(text.String(), "://") && (n.secret || isURLKey(key)) {
			value = escapeInQuery(value)
		} else if !n.secret {
			d.fail(n, path, misplacedSecret, misplacedSecretHint)
			return ""
		}

		text.WriteString(value)
		if !isRead {
			placeholders = append(placeholders, value)
		}
	}

	filled := text.String() + rest
	if !n.secret && containsAny(MaskURL(filled), placeholders...) {
		d.fail(n, path, misplacedSecret, misplacedSecretHint)
		return ""
	}

	n.quoted, n.isFilled = true, true
	return filled
}

// isURLKey reports whether a key names a server. Other texts, such as paths, are quoted in errors unmasked.
func isURLKey(key string) bool {
	switch key[strings.LastIndex(key, "_")+1:] {
	case "url", "uri", "dsn", "store":
		return true
	}

	return false
}

func (r secretReference) isEscaped() bool { return strings.HasPrefix(string(r), "$$") }

// hasSecretReference reports whether a text has a reference that isn't escaped.
func hasSecretReference(text string) bool {
	if !strings.Contains(text, "${secret:") {
		return false
	}

	for _, found := range secretPattern.FindAllString(text, -1) {
		if !secretReference(found).isEscaped() {
			return true
		}
	}

	return false
}

// checkSecretsFilled refuses references in free-form values, which fillSecrets never sees.
func (d *decoder) checkSecretsFilled(n *node, path string) {
	if !n.isFilled && hasSecretReference(n.text) {
		d.fail(n, path, misplacedSecret, misplacedSecretHint)
	}

	for i, item := range n.items {
		d.checkSecretsFilled(item, fmt.Sprintf("%s[%d]", path, i))
	}

	for _, e := range n.entries {
		d.checkSecretsFilled(e.value, joinPath(path, e.key))
	}
}

// HasSecretReferences reports whether the route names secrets that a node reads.
func (s *Spec) HasSecretReferences() bool { return s.secrets != nil }

// NeedsSecrets reports whether the configurations of the route have placeholders. Nothing may be opened
// with them: call WithSecrets first.
func (s *Spec) NeedsSecrets() bool { return s.secrets != nil && s.secrets.values == nil }

// WithSecrets reads the secrets that the route refers to, and returns the route with their values. It
// returns s if s doesn't need them. Normalized still returns the references.
//
// It decodes the route again, so it refuses a copy of a spec, whose changes would be lost. Copy its result instead.
func (s *Spec) WithSecrets() (*Spec, error) {
	if !s.NeedsSecrets() {
		return s, nil
	}

	if !slices.Contains(s.secrets.decoded, s) {
		return nil, fmt.Errorf("route %s was copied: %w", s.Name, ErrSecretsNotRead)
	}

	values, err := s.readSecrets()
	if err != nil {
		return nil, err
	}

	spec, err := decodeStored(s.Name, s.Normalized(), s.secrets.types, values, len(s.keptDefaults) > 0)
	if err != nil {
		return nil, errors.New(s.MaskText("a secret has an invalid value: "+err.Error(), secretsOf(values)...))
	}

	if s.Outbox != nil {
		spec.Outbox.ID = s.Outbox.ID
	}

	return spec, nil
}

func (s *Spec) readSecrets() (map[secretReference]string, error) {
	values := make(map[secretReference]string, len(s.secrets.list))
	for _, reference := range s.secrets.list {
		value, err := reference.read(s.Access)
		if err != nil {
			return nil, fmt.Errorf("read secret: %w", err)
		}

		values[reference] = value
	}

	return values, nil
}

// SecretsVersion identifies the values of a route's secrets. Keep it in memory only: it would let
// somebody test guesses of a password.
type SecretsVersion [sha256.Size]byte

// SecretsVersion returns the version of the values that WithSecrets has read. Before that, it reads
// them at each call. It is zero if there are none, or if one can't be read.
func (s *Spec) SecretsVersion() (version SecretsVersion) {
	if s.secrets == nil {
		return version
	}

	values := s.secrets.values
	if values == nil {
		var err error
		if values, err = s.readSecrets(); err != nil {
			return version
		}
	}

	var all []byte
	for _, reference := range slices.Sorted(maps.Keys(values)) {
		all = fmt.Appendf(all, "%q", values[reference])
	}

	return sha256.Sum256(all)
}

// HasOutdatedSecrets reports whether a secret has changed since WithSecrets has read it.
func (s *Spec) HasOutdatedSecrets() bool {
	if s.secrets == nil || s.secrets.values == nil {
		return false
	}

	current, err := s.readSecrets()
	return err == nil && !maps.Equal(current, s.secrets.values)
}

func secretsOf(values map[secretReference]string) (secrets []Secret) {
	for _, value := range values {
		secrets = append(secrets, Secret(value))
	}

	return secrets
}
