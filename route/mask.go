package route

import (
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/expr"
	"github.com/mqbridge/mqb/internal/text/sqllex"
)

// Mask replaces secrets.
const Mask = "***"

// These use patterns instead of net/url, because invalid URLs must be masked too, such as host lists
// or passwords with reserved characters. In running text, a password ends at a space. In a value that
// starts with a URL, it doesn't.
var (
	wholeURL   = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+.-]*:(//|\?)`)
	userOfText = regexp.MustCompile(`(://[^/?#\s:]*):(\S*)@`)
	userOfURL  = regexp.MustCompile(`(?s)(://[^/?#:]*):(.*)@`)
	keyOfText  = regexp.MustCompile(`([?&;])([^=&;#\s?]*)=([^&;#\s]*)`)
	keyOfURL   = regexp.MustCompile(`([?&;])([^=&;#?]*)=([^&;#]*)`)
	dsnSecret  = regexp.MustCompile(`(?i)\b((?:ssl)?pass(?:word|wd)?|pwd)(\s*=\s*)('(?:[^'\\]|\\.)*'|[^\s'&;]\S*)`)
)

// MaskURL replaces passwords and secret query parameters in URLs and connection strings
// by ***. If the end of a password is unclear, it masks more rather than less.
func MaskURL(s string) string {
	user, key := userOfText, keyOfText
	if wholeURL.MatchString(s) {
		user, key = userOfURL, keyOfURL
	}

	if strings.Contains(s, "://") {
		s = replaceGroups(user, s, func(g []string) string {
			if beginsWithPort(g[2]) {
				// This is a port, not a password. The @ comes later, possibly in another URL.
				at := strings.IndexAny(g[2], ",/?#")
				return g[1] + ":" + g[2][:at] + MaskURL(g[2][at:]+"@")
			}

			return g[1] + ":" + Mask + "@"
		})
	}

	if strings.ContainsAny(s, "?&;") {
		s = replaceGroups(key, s, func(g []string) string {
			name, err := url.QueryUnescape(g[2])
			if err != nil {
				name = g[2]
			}

			if secretParameter(name) {
				return g[1] + g[2] + "=" + Mask
			}

			if inner, err := url.PathUnescape(g[3]); err == nil && inner != g[3] && strings.Contains(inner, "://") {
				return g[1] + g[2] + "=" + MaskURL(inner) // the URI of another output
			}

			return g[0]
		})
	}

	return dsnSecret.ReplaceAllString(s, "${1}${2}"+Mask)
}

// MaskValue returns a configured value for a log. It hides all of it if its key suggests a secret.
func MaskValue(key, value string) string {
	if secretName(key) {
		return Mask
	}

	return MaskURL(expr.HideKeys(value))
}

// replaceGroups is ReplaceAllStringFunc with the groups of each match.
func replaceGroups(re *regexp.Regexp, s string, replace func(groups []string) string) string {
	var b strings.Builder
	end := 0
	for _, m := range re.FindAllStringSubmatchIndex(s, -1) {
		groups := make([]string, len(m)/2)
		for i := range groups {
			groups[i] = s[m[2*i]:m[2*i+1]]
		}

		b.WriteString(s[end:m[0]])
		b.WriteString(replace(groups))
		end = m[1]
	}

	b.WriteString(s[end:])
	return b.String()
}

// beginsWithPort reports whether the text after a host and its colon starts with a
// port. If an @ comes before the end of the host, the digits belong to a password.
func beginsWithPort(s string) bool {
	end := strings.IndexAny(s, "@/?#")
	if end < 0 || s[end] == '@' {
		return false
	}

	port, _, _ := strings.Cut(s[:end], ",")
	n, err := strconv.ParseUint(port, 10, 16)
	return err == nil && n > 0
}

// secretParameter reports whether a query parameter is likely to hold a secret.
func secretParameter(name string) bool {
	name = strings.ToLower(name)
	return name == "sig" || containsAny(name, "pass", "pwd", "secret", "token", "key", "signature", "credential", "authorization", "connection_string")
}

// secretName reports whether a user-defined key probably contains a secret, such as
// sasl.password, X-Api-Key or Authorization.
func secretName(key string) bool {
	key = strings.ToLower(strings.NewReplacer("-", "", "_", "", ".", "").Replace(key))
	return containsAny(key, "password", "passwd", "passphrase", "secret", "token", "apikey", "authorization", "credential", "privatekey", "accesskey", "cookie")
}

// literalQuotes are the keys whose values are expressions or SQL, with the quotes that
// texts have there. In SQL, double quotes are for names.
var literalQuotes = map[string]string{filterShorthand: `"'` + "`", "expression": `"'` + "`", "insert_query": "'", "query": "'"}

// encrypts are parts of the names of SQL functions that take a key.
var encrypts = regexp.MustCompile(`(?i)crypt|hmac|digest`)

// maskLiterals replaces all literals in an expression or SQL that mentions a secret,
// such as meta.token == "…". It does not try to find the literal that belongs to the
// secret. Any key may hold an expression, so it hides the keys of hmac in all texts but SQL.
func maskLiterals(s, quotes string) string {
	if quotes != "'" {
		s = expr.HideKeys(s)
	}

	if quotes == "" || !strings.ContainsAny(s, quotes) || !secretName(s) && !encrypts.MatchString(s) {
		return s
	}

	var b strings.Builder
	for {
		start := strings.IndexAny(s, quotes)
		if start < 0 {
			b.WriteString(s)
			return b.String()
		}

		end := start + 1
		for end < len(s) && s[end] != s[start] {
			if s[end] == '\\' {
				end++
			}

			end++
		}

		if end >= len(s) {
			return b.String() + s[:start] + Mask // a quote that nothing closes
		}

		literal := s[start+1 : end]
		b.WriteString(s[:start+1])
		if start > 1 && s[start-1] == '[' && (sqllex.IsWordByte(s[start-2]) || s[start-2] == ']') {
			b.WriteString(literal) // meta["x-token"] is a name
		} else {
			b.WriteString(Mask)
		}

		b.WriteByte(s[start])
		s = s[end+1:]
	}
}

// hideSecrets marks constants of a mapping as secret if their names suggest it.
// Templates are not secret, because their values come from the message.
func hideSecrets(n *node) {
	for _, e := range n.entries {
		template := strings.HasPrefix(e.value.text, "${") && strings.IndexByte(e.value.text, '}') == len(e.value.text)-1
		e.value.secret = n.secret || secretName(e.key) && !template
		hideSecrets(e.value)
	}

	for _, item := range n.items {
		item.secret = item.secret || n.secret
		hideSecrets(item)
	}
}

func containsAny(text string, words ...string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(text, word) })
}
