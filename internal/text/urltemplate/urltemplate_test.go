package urltemplate_test

import (
	"net/url"
	"path"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/text/urltemplate"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// render fills in a template, with the value in the metadata v and http_path.
func render(t *testing.T, text, value string) (string, error) {
	t.Helper()
	pathText, queryText := urltemplate.Cut(text, "?")
	pathTemplate, err := urltemplate.CompilePath(pathText, route.CompileTemplate)
	if err != nil {
		t.Fatal(err)
	}

	queryTemplate, err := urltemplate.CompileQuery(queryText, route.CompileTemplate)
	if err != nil {
		t.Fatal(err)
	}

	batch := message.NewBatch()
	batch.Append([]byte(`{"a?b":7}`), 0, 1)
	batch.AddText("v", value)
	batch.AddText("http_path", value)

	out, err := pathTemplate.AppendPath(nil, batch, 0, route.RenderOptions{})
	if err == nil {
		out, err = queryTemplate.AppendQuery(out, batch, 0, route.RenderOptions{})
	}

	return string(out), err
}

func TestValuesAreEscapedOrRefused(t *testing.T) {
	t.Parallel()
	const segment, raw, dots, missing = "/users/${metadata:v}", "/files/${metadata:v | raw}", "another resource", "missing or empty"

	for _, c := range []struct{ text, value, want string }{
		{segment, "a/b", "/users/a%2Fb"},
		{segment, "1?admin=1#x", "/users/1%3Fadmin%3D1%23x"},
		{segment, "..%2fsettings", "/users/..%252fsettings"},
		{segment, "a b\r\nü", "/users/a%20b%0D%0A%C3%BC"},
		{segment, "a..b", "/users/a..b"},
		{segment, "../settings", dots},
		{segment, `..\settings`, dots},
		{segment, "..", dots},
		{segment, ".", dots},
		{segment, "..;x", dots},
		{segment, "", missing},
		{segment, "/", missing},
		{"/users/${payload:id}", "", missing},
		{"/users/${metadata:v}${metadata:v}", ".", dots},
		{"/report${metadata:v}", "", "/report"},
		{"/my users/../${payload:a?b}/$${x}", "", "/my%20users/../7/$%7Bx%7D"},
		{raw, "a/b%20c d?e", "/files/a/b%20c%20d%3Fe"},
		{raw, "a/%2e%2E/b", dots},
		{"${metadata:v}", "/a/b", "/a/b"},
		{"/api${metadata:http_path}", "/a/b%2Fc", "/api/a/b%2Fc"},
		{"/api${metadata:http_path}", "/../admin", dots},
		{"/?q=${metadata:v}&n=1", "a&admin=1 +#", "/?q=a%26admin%3D1%20%2B%23&n=1"},
		{"/?${metadata:v | raw}", "a=1&b=2 #", "/?a=1&b=2%20%23"},
		{"/?q=${payload:id}", "", missing},
	} {
		got, err := render(t, c.text, c.value)
		if err == nil && got != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s with %q: got %s, %v, want %s", c.text, c.value, got, err, c.want)
		}
	}
}

// A server reads the value back, and finds the resource below /users even if it decodes the path first.
func FuzzAValueStaysAValue(f *testing.F) {
	for _, value := range []string{"7", "../settings", "a/../../b", "%2e%2e", "?#&=+ \x00\xff"} {
		f.Add(value)
	}

	f.Fuzz(func(t *testing.T, value string) {
		text, err := render(t, "/users/${metadata:v}?q=${metadata:v}&n=1", value)
		if err != nil {
			return
		}

		target, err := url.ParseRequestURI(text)
		if err != nil {
			t.Fatal(err)
		}

		isBelow := strings.HasPrefix(path.Clean(target.Path), "/users/") && strings.Count(target.EscapedPath(), "/") == 2
		if query := target.Query(); !isBelow || target.Path != "/users/"+value || query.Get("q") != value || len(query) != 2 {
			t.Errorf("%q became %s", value, text)
		}
	})
}

// Any template compiles to a legal request line, or is refused.
func FuzzTemplates(f *testing.F) {
	for _, text := range []string{"/a/${payload:a?b}?x=${metadata:v|raw}", "$$${${}}", "${payload:", "/ü #$"} {
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		template, err := urltemplate.CompilePath(text, route.CompileBody)
		if err != nil {
			return
		}

		batch := message.NewBatch()
		batch.Append([]byte(`{"a": "? #"}`), 0, 1)
		out, _ := template.AppendPath(nil, batch, 0, route.RenderOptions{})
		if strings.ContainsFunc(string(out), func(c rune) bool { return c <= ' ' || c > '~' || c == '?' || c == '#' }) {
			t.Errorf("%q became %q", text, out)
		}
	})
}
