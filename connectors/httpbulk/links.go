package httpbulk

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/text/urltemplate"
	"github.com/mqbridge/mqb/route"
)

// A link becomes a cursor, and so is stored. It is stored without its origin, and with marks in place of the parts
// that the route's settings have, since these may be secret. A link can't have the marks, whose braces it would escape.
const baseMark, valueMark = "{url}", "{}"

// minCredentialBytes is the length of the shortest credential that is looked for in cursors. Shorter ones occur by chance.
const minCredentialBytes = 8

var (
	linkPattern = regexp.MustCompile(`<([^>]*)>((?:\s*;\s*[^\s;,=]+(?:\s*=\s*(?:"(?:[^"\\]|\\.)*"|[^\s;,]*))?)*)`)
	// nextRelation matches a link to a next page whose URL has no angle brackets.
	nextRelation     = regexp.MustCompile(`(?i)^(?:[^<]*,)?\s*(?:https?://|[/?])[^<,]*;\s*rel\s*=\s*["']?next(?:["';,\s]|$)`)
	parameterPattern = regexp.MustCompile(`;\s*([^\s;,=]+)(?:\s*=\s*("(?:[^"\\]|\\.)*"|[^\s;,]*))?`)
)

// nextLink returns the target with the relation next in the values of the header Link (RFC 8288), or "".
func nextLink(values []string) string {
	for _, link := range linkPattern.FindAllStringSubmatch(strings.Join(values, ","), -1) {
		for _, parameter := range parameterPattern.FindAllStringSubmatch(link[2], -1) {
			relations := strings.Fields(strings.ToLower(strings.Trim(parameter[2], `"'`)))
			if strings.EqualFold(parameter[1], "rel") && slices.Contains(relations, "next") {
				return link[1]
			}
		}
	}

	return ""
}

// links translates between the URLs of a service and cursors.
type links struct {
	base *url.URL
	// root is the escaped path of base, without a slash at its end.
	root string
	// fixed has the parameters of base, and those of read.path that look secret.
	fixed url.Values
}

func newLinks(base *url.URL, path string) links {
	l := links{base: base, root: strings.TrimRight(base.EscapedPath(), "/"), fixed: base.Query()}

	_, query, _ := strings.Cut(path, "?")
	for pair := range strings.SplitSeq(query, "&") {
		if name, value := splitParameter(pair); route.MaskURL("?"+pair) != "?"+pair {
			l.fixed.Set(name, value)
		}
	}

	return l
}

func splitParameter(pair string) (name, value string) {
	name, value, _ = strings.Cut(pair, "=")
	name, _ = url.QueryUnescape(name)
	value, _ = url.QueryUnescape(value)

	return name, value
}

// editQuery replaces the parameters of a path by the results of edit, and leaves out those that become "".
func editQuery(path string, edit func(pair string) string) string {
	path, query, _ := strings.Cut(path, "?")
	separator := "?"

	for pair := range strings.SplitSeq(query, "&") {
		if pair = edit(pair); pair != "" {
			path, separator = path+separator+pair, "&"
		}
	}

	return path
}

// withoutParameter leaves out the parameters of a path whose value is a mark, such as {cursor}.
// A value that only ends with {since} stays, since it may be a search with other conditions.
func withoutParameter(path, mark string) string {
	return editQuery(path, func(pair string) string {
		if _, value, _ := strings.Cut(pair, "="); value == mark || mark == cursorMark && strings.HasSuffix(value, "="+mark) {
			return ""
		}

		return pair
	})
}

// cursorOf returns the stored form of a link on a page. It leaves out parameters that repeat the credentials of
// headers. Its errors don't quote the link.
func (l links) cursorOf(page *url.URL, link string, credentials []string) (string, error) {
	next, err := page.Parse(strings.TrimSpace(link))
	if err != nil {
		return "", errors.New("the link to the next page is not a URL")
	}

	if !httpclient.IsSameOrigin(next, l.base) {
		return "", fmt.Errorf("the next page is at %s://%.100s, and credentials only go to the scheme, host and port of url", next.Scheme, next.Host)
	}

	path := "/" + strings.TrimPrefix(next.EscapedPath(), "/")
	if rest, ok := strings.CutPrefix(path, l.root); ok && (rest == "" || rest[0] == '/') {
		path = baseMark + rest
	}

	query := strings.ReplaceAll(string(urltemplate.AppendLegalQuery(nil, []byte(next.RawQuery))), valueMark, "%7B%7D")

	return editQuery(path+"?"+query, func(pair string) string {
		switch name, value := splitParameter(pair); {
		case value != "" && l.fixed.Get(name) == value:
			return url.QueryEscape(name) + "=" + valueMark
		case slices.Contains(credentials, value):
			return ""
		}

		return pair
	}), nil
}

// address returns the URL of a result of cursorOf. Its origin is that of base, whatever the cursor is.
func (l links) address(cursor string) string {
	if rest, ok := strings.CutPrefix(cursor, baseMark); ok {
		cursor = l.root + rest
	}

	var given []string
	cursor = editQuery(cursor, func(pair string) string {
		name, _ := splitParameter(pair)
		if given = append(given, name); strings.HasSuffix(pair, "="+valueMark) && l.fixed.Has(name) {
			return strings.TrimSuffix(pair, valueMark) + escapeValue(l.fixed.Get(name))
		}

		return pair
	})

	// Each request has the parameters of base.
	for pair := range strings.SplitSeq(l.base.RawQuery, "&") {
		switch name, _ := splitParameter(pair); {
		case pair == "" || slices.Contains(given, name):
		case strings.Contains(cursor, "?"):
			cursor += "&" + pair
		default:
			cursor += "?" + pair
		}
	}

	return l.base.Scheme + "://" + l.base.Host + "/" + strings.TrimPrefix(cursor, "/")
}

// credentials returns the secrets that a service knows, and so may repeat in a link or a cursor.
func (s *source) credentials() []string {
	secrets := []string{s.login.Token().Reveal()}
	for _, secret := range s.secrets {
		secrets = append(secrets, secret.Reveal())
	}

	for name, values := range s.headers {
		if route.MaskValue(name, "") == route.Mask {
			secrets = append(secrets, values[0][strings.LastIndex(values[0], " ")+1:]) // without a scheme such as Bearer
		}
	}

	for name, values := range s.links.fixed {
		if route.MaskValue(name, "") == route.Mask {
			secrets = append(secrets, values...)
		}
	}

	// These are the parts of url that references have supplied.
	for part := range strings.FieldsFuncSeq(s.url.RequestURI(), func(c rune) bool { return strings.ContainsRune("/?&=", c) }) {
		if s.spec.HasSecretReferences() && s.spec.MaskSecrets(part) != part {
			secrets = append(secrets, part)
		}
	}

	return slices.DeleteFunc(secrets, func(secret string) bool { return len(secret) < minCredentialBytes })
}
