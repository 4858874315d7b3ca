package middleware

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"strings"

	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/internal/text/urltemplate"
	"github.com/mqbridge/mqb/route"
)

// This file has the key get: a request that carries only the values in its URL.

const metaMethod = "http_method"

// httpService is the config of an output that sends HTTP requests.
type httpService interface {
	// RequestMethod returns the method of messages without metaMethod.
	RequestMethod() string
}

var (
	_ route.EndpointImplier = (*LookupConfig)(nil)
	_ route.Remarker        = (*LookupConfig)(nil)
)

// ImplyEndpoints implements route.EndpointImplier.
func (c *LookupConfig) ImplyEndpoints(decode func(url string) *route.Endpoint) {
	imply := func(e *LookupEntry) {
		if origin, _ := cutOrigin(e.Get); origin != "" && e.From == nil && !route.IsTemplate(origin) {
			e.From, e.isImplied = decode(origin), true
		}
	}

	imply(&c.LookupEntry)
	for i := range c.Entries {
		imply(&c.Entries[i])
	}
}

// cutOrigin cuts a URL after its host. origin is "" if the text has no scheme.
func cutOrigin(url string) (origin, rest string) {
	scheme, address, ok := strings.Cut(url, "://")
	if !ok || strings.HasPrefix(url, "/") {
		return "", url
	}

	host, rest := urltemplate.Cut(address, "/?")

	return scheme + "://" + host, rest
}

// checkGet checks the keys that must agree with get.
func (e *LookupEntry) checkGet() error {
	fail := func(field, msg, hint string) error { return &route.ConfigError{Field: field, Msg: msg, Hint: hint} }

	switch origin, rest := cutOrigin(e.Get); {
	case route.IsTemplate(origin):
		return fail("get", "takes templates only in its path and its query", "write a fixed host")
	case origin != "" && !e.isImplied:
		return fail("get", "is a whole URL, but from names the service too", "keep only the path, such as /users/${payload:id}")
	case e.From == nil, origin == "" && !strings.HasPrefix(rest, "/"):
		return fail("get", "is neither a URL of HTTP, nor a path for the service in from", "for example, http://users:8080/users/${payload:id}")
	case e.Payload != "":
		return fail("payload", "can't be used with get, which sends no body", "remove one of them")
	}

	if _, ok := e.From.Config.(httpService); !ok {
		return fail("get", "works only with HTTP", "name other services in from, without get")
	}

	for _, name := range []string{metaMethod, metaPath, metaQuery} {
		if _, ok := e.Metadata[name]; ok {
			return fail("metadata."+name, "can't be used with get, which sets it", "remove one of them")
		}
	}

	return nil
}

// requestMetadata returns the templates of metadata, with those that get stands for.
func (e *LookupEntry) requestMetadata() map[string]string {
	if e.Get == "" {
		return e.Metadata
	}

	_, path := cutOrigin(e.Get)
	metadata := map[string]string{metaMethod: http.MethodGet, metaPath: path}
	maps.Copy(metadata, e.Metadata)

	return metadata
}

// usesGet reports whether the requests are those of HTTP with the method GET.
func (e *LookupEntry) usesGet() bool {
	service, ok := e.From.Config.(httpService)
	return ok && strings.EqualFold(cmp.Or(e.requestMetadata()[metaMethod], service.RequestMethod()), http.MethodGet)
}

// Remarks warns of requests that show a service more than it needs, and of an into that looks like another spelling.
func (c *LookupConfig) Remarks(route.Side) (remarks []string) {
	for _, e := range c.entries {
		remarks = append(remarks, fieldpath.Remarks(fieldpath.Dots, e.Into)...)
		if e.Get == "" && e.Payload == "" && e.usesGet() {
			remarks = append(remarks, fmt.Sprintf("the GET request for %s has the whole record as its body (to send only the URL, write get: \"/users/${payload:id}\")", e.Into))
		}
	}

	return remarks
}
