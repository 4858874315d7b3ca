package route

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// Secret is a password or a token in a configuration. It is masked wherever a route is shown, and
// fmt, slog and encoding/json write it as ***. Reveal returns the value.
type Secret string

// Reveal returns the secret in plain text.
func (s Secret) Reveal() string { return string(s) }

// String returns Mask.
func (Secret) String() string { return Mask }

// Format implements fmt.Formatter. Without it, %#v and a wrong verb would show the secret.
func (Secret) Format(f fmt.State, verb rune) {
	if verb != 'q' {
		verb = 's'
	}

	fmt.Fprintf(f, fmt.FormatString(f, verb), Mask)
}

// LogValue implements slog.LogValuer.
func (Secret) LogValue() slog.Value { return slog.StringValue(Mask) }

// MarshalText implements encoding.TextMarshaler. It returns Mask.
func (Secret) MarshalText() ([]byte, error) { return []byte(Mask), nil }

// holdsSecret reports whether t is Secret, or a pointer, a list or a mapping that has them.
func holdsSecret(t reflect.Type) bool {
	for range maxDepth { // a type may be a list of itself
		switch t.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			t = t.Elem()
		default:
			return t == reflect.TypeFor[Secret]()
		}
	}

	return false
}

// minSecretBytes is the length of the shortest secret that MaskText looks for. Shorter ones occur
// in ordinary words, and the masks would give them away.
const minSecretBytes = 4

// MaskText masks a text such as the answer of a server. It replaces the secrets of the route, those
// in more, and all that MaskURL finds. It also finds a secret that is escaped for a URL or by %q,
// but not one in another encoding, or one of fewer than 4 bytes.
func (s *Spec) MaskText(text string, more ...Secret) string {
	return MaskURL(s.MaskSecrets(text, more...))
}

// MaskSecrets is MaskText without MaskURL, which would damage a payload.
func (s *Spec) MaskSecrets(text string, more ...Secret) string {
	secrets := slices.Clone(more)
	if s.source != nil {
		secrets = s.source.appendSecrets(secrets, false)
	}

	if s.secrets != nil {
		secrets = append(secrets, secretsOf(s.secrets.values)...)
		secrets = append(secrets, s.secrets.secretsInURLs()...)
	}

	var spellings []string
	for _, secret := range secrets {
		if plain := secret.Reveal(); len(plain) >= minSecretBytes {
			quoted := strconv.Quote(plain)
			spellings = append(spellings, plain, quoted[1:len(quoted)-1], url.QueryEscape(plain), url.PathEscape(plain))
		}
	}

	// One secret may contain another.
	slices.SortFunc(spellings, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	for _, spelling := range spellings {
		text = strings.ReplaceAll(text, spelling, Mask)
	}

	return text
}

// MaskedAnswerBytes is how much of an answer Excerpt looks at.
const MaskedAnswerBytes = 16 << 10

// Excerpt returns the beginning of a server's answer for an error. It masks before it cuts, because
// MaskText wouldn't recognize half a secret.
func (s *Spec) Excerpt(answer []byte) string {
	const excerptBytes = 500
	text := strings.TrimSpace(s.MaskText(string(answer[:min(len(answer), MaskedAnswerBytes)])))

	return strings.ToValidUTF8(text[:min(len(text), excerptBytes)], "")
}

// appendSecrets appends the values in n that Masked hides as a whole.
func (n *node) appendSecrets(secrets []Secret, isInSecret bool) []Secret {
	isSecret := isInSecret || n.secret
	if isSecret && n.kind == scalarNode && !n.isFilled {
		return append(secrets, Secret(n.text))
	}

	for _, e := range n.entries {
		secrets = e.value.appendSecrets(secrets, isSecret)
	}

	for _, item := range n.items {
		secrets = item.appendSecrets(secrets, isSecret)
	}

	return secrets
}
