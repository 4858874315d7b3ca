package http

import (
	"errors"
	"fmt"
	"maps"
	"net/textproto"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/internal/text/urltemplate"
	"github.com/mqbridge/mqb/route"
)

// templates are the parts of an output's requests that differ by record.
type templates struct {
	path, query *urltemplate.Template // nil if the URL is fixed
	headers     []headerTemplate
	receiver    *destination.Template // nil without circuit_breaker.key
}

type headerTemplate struct {
	name  string // canonical
	value *destination.Template
}

// hasToken reports whether a text has the token of a message.
func hasToken(text string) bool { return destination.RefuseTemplate("", text) != nil }

// splitURL returns the fixed beginning of an output's URL, and its path and query if they are a template.
func (c *Config) splitURL() (fixed, template string) {
	if !hasToken(c.URL) && !strings.Contains(c.URL, "${env:") {
		return c.URL, ""
	}

	host := 0
	if scheme, _, ok := strings.Cut(c.URL, "://"); ok && !strings.ContainsAny(scheme, "/?$") {
		host = len(scheme) + len("://")
	}

	fixed, template = urltemplate.Cut(c.URL[host:], "/?")
	template, _ = urltemplate.Cut(template, "#")

	return c.URL[:host] + fixed, template
}

// compileTemplates returns a *route.ConfigError for each mistake. They don't quote values, which may be secret.
func (c *Config) compileTemplates() (t templates, errs []error) {
	refuse := route.NewRefuser(&errs)

	if _, template := c.splitURL(); template != "" {
		path, query := urltemplate.Cut(template, "?")

		var pathErr, queryErr error
		t.path, pathErr = urltemplate.CompilePath("/"+strings.TrimPrefix(path, "/"), route.CompileTemplate)
		t.query, queryErr = urltemplate.CompileQuery(strings.TrimPrefix(query, "?"), route.CompileTemplate)
		if err := errors.Join(pathErr, queryErr); err != nil {
			refuse(true, "url", err.Error(), "")
		} else {
			t.path.RequireValues()
		}
	}

	if c.CircuitBreaker != nil && c.CircuitBreaker.Key != "" {
		var err error
		if t.receiver, err = destination.Compile("circuit_breaker.key", c.CircuitBreaker.Key, destination.Rule{}); err != nil {
			errs = append(errs, err)
		}
	}

	add := func(setting, name, text string) {
		value, err := destination.Compile(setting+"."+name, text, destination.Rule{MayBeEmpty: true})
		if err != nil {
			errs = append(errs, err)
			return
		}

		name = textproto.CanonicalMIMEHeaderKey(name)
		rule := headerRules[name]
		refuse(!httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value.Fixed()), setting, invalidHeader, invalidHeaderHint)
		refuse(rule != nil && !rule.inRequests && !rule.isSecret, setting, fmt.Sprintf("%s can't differ by record", name), "remove it")
		t.headers = append(t.headers, headerTemplate{name, value})
	}

	for _, name := range slices.Sorted(maps.Keys(c.CustomHeaders)) {
		if text := c.CustomHeaders[name]; hasToken(text) || strings.Contains(text, "${env:") {
			add("custom_headers", name, text)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(c.Headers)) {
		add("headers", name, c.Headers[name])
	}

	return t, errs
}

const invalidHeader, invalidHeaderHint = "a name or a value cannot be a header", "no spaces in names, and no line breaks"
