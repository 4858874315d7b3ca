package middleware

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func cookieJarType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "cookie_jar",
			NewConfig: func() any { return new(CookieJarConfig) },
			Capabilities: func(any) route.MiddlewareCapabilities {
				return route.MiddlewareCapabilities{Shape: route.ShapeMap, Edits: true, Varies: true, Remembers: true, Stateful: true}
			},
			Input: true, Output: true,
		},
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			c := config.(*CookieJarConfig)
			session := sharedSession(site.Env.Scope, c.SharedScope)
			return connectors.StageFunc(func() connectors.Middleware { return &cookieJar{config: c, session: session} }), nil
		},
	}
}

// CookieJarConfig configures cookie_jar.
type CookieJarConfig struct {
	SharedScope string            `yaml:"shared_scope" doc:"Cookie jars with the same name share a session, even across routes on a node."`
	Cookie      string            `yaml:"cookie_metadata_key" default:"cookie" doc:"The metadata with the cookies of a request."`
	SetCookie   string            `yaml:"set_cookie_metadata_key" default:"set-cookie" doc:"The metadata with the cookies that a server sets, one on each line."`
	Capture     []string          `yaml:"capture_metadata_keys" doc:"Other metadata to remember, such as x-csrf-token."`
	Export      string            `yaml:"export_metadata_prefix" doc:"Copy the stored cookies and values into the metadata of each message, as <prefix>cookie.<name> and <prefix>value.<name>."`
	Inject      map[string]string `yaml:"inject_metadata" doc:"Output: metadata to set from the stored cookies and values, for example {x-token: value.x-csrf-token, x-session: cookie.sid}."`
	MaxCookies  int               `yaml:"max_cookies" default:"256" min:"1" max:"100000" doc:"Maximum number of cookies in a session. The oldest are forgotten first."`

	side route.Side
}

// Summary implements route.Summarizer.
func (*CookieJarConfig) Summary() string {
	return "Remembers the cookies of a server, and adds them to later requests. Use it for one session only: on an input that serves several clients, it would mix their cookies. " +
		"A restart forgets the session. `Max-Age` ends a cookie, `Expires` doesn't."
}

// Validate checks the configuration.
func (c *CookieJarConfig) Validate(side route.Side) []error {
	c.side = side
	return nil
}

// namedSessions are the sessions with a name.
var namedSessions connectors.Scoped[sync.Map]

func sharedSession(scope *connectors.Scope, name string) *cookieSession {
	fresh := &cookieSession{values: map[string]string{}}
	if name == "" {
		return fresh
	}

	session, _ := namedSessions.In(scope).LoadOrStore(name, fresh)
	return session.(*cookieSession)
}

// cookieSession is what several cookie jars remember together.
type cookieSession struct {
	mu      sync.Mutex
	cookies []savedCookie // oldest first
	values  map[string]string
}

type savedCookie struct{ name, value string }

// set stores a cookie as the newest one.
func (s *cookieSession) set(name, value string, most int) {
	s.remove(name)
	s.cookies = append(s.cookies, savedCookie{name, value})
	if extra := len(s.cookies) - most; extra > 0 {
		s.cookies = slices.Delete(s.cookies, 0, extra)
	}
}

func (s *cookieSession) remove(name string) {
	s.cookies = slices.DeleteFunc(s.cookies, func(c savedCookie) bool { return c.name == name })
}

// find returns the stored entry for value.name or cookie.name. A bare name matches either.
func (s *cookieSession) find(text string) (value string, ok bool) {
	name, onlyCookies := strings.CutPrefix(text, "cookie.")
	name, onlyValues := strings.CutPrefix(name, "value.")
	if value, ok = s.values[name]; ok && !onlyCookies {
		return value, true
	}

	at := slices.IndexFunc(s.cookies, func(c savedCookie) bool { return c.name == name })
	if at < 0 || onlyValues {
		return "", false
	}

	return s.cookies[at].value, true
}

// setFromHeader reads a line of Set-Cookie.
func (s *cookieSession) setFromHeader(line string, most int) {
	pair, attributes, _ := strings.Cut(line, ";")
	name, value, ok := strings.Cut(strings.TrimSpace(pair), "=")
	if !ok || name == "" {
		return
	}

	for attribute := range strings.SplitSeq(attributes, ";") {
		key, seconds, _ := strings.Cut(strings.TrimSpace(attribute), "=")
		if n, err := strconv.ParseInt(seconds, 10, 64); strings.EqualFold(key, "Max-Age") && err == nil && n <= 0 {
			s.remove(name)
			return
		}
	}

	s.set(name, value, most)
}

type cookieJar struct {
	growth.Meter
	config  *CookieJarConfig
	session *cookieSession
}

// Process learns from each message, then adds what the session remembers.
func (m *cookieJar) Process(_ context.Context, b *message.Batch) error {
	m.session.mu.Lock()
	defer m.session.mu.Unlock()
	for i := 0; i < b.Len() && !m.Postpones(b, i, 0); i++ {
		m.learn(b, i)
		m.add(b, i)
	}

	return nil
}

func (m *cookieJar) learn(b *message.Batch, i int) {
	own, _ := b.Meta(i, m.config.Cookie)
	for pair := range strings.SplitSeq(string(own), ";") {
		if name, value, ok := strings.Cut(strings.TrimSpace(pair), "="); ok && name != "" {
			m.session.set(name, value, m.config.MaxCookies)
		}
	}

	set, _ := b.Meta(i, m.config.SetCookie)
	for line := range strings.Lines(string(set)) {
		m.session.setFromHeader(line, m.config.MaxCookies)
	}

	for _, name := range m.config.Capture {
		if value, ok := b.Meta(i, name); ok {
			m.session.values[name] = string(value)
		}
	}
}

func (m *cookieJar) add(b *message.Batch, i int) {
	cookies := slices.Clone(m.session.cookies)
	slices.SortFunc(cookies, func(a, b savedCookie) int { return strings.Compare(a.name, b.name) })
	if m.config.side == route.Output && len(cookies) > 0 {
		pairs := make([]string, len(cookies))
		for k, cookie := range cookies {
			pairs[k] = cookie.name + "=" + cookie.value
		}

		b.PutMeta(i, m.config.Cookie, []byte(strings.Join(pairs, "; ")))
	}

	if m.config.Export != "" {
		for _, cookie := range cookies {
			b.PutMeta(i, m.config.Export+"cookie."+cookie.name, []byte(cookie.value))
		}

		for _, name := range slices.Sorted(maps.Keys(m.session.values)) {
			b.PutMeta(i, m.config.Export+"value."+name, []byte(m.session.values[name]))
		}
	}

	if m.config.side == route.Output {
		for _, name := range slices.Sorted(maps.Keys(m.config.Inject)) {
			if value, ok := m.session.find(m.config.Inject[name]); ok {
				b.PutMeta(i, name, []byte(value))
			}
		}
	}
}

func (*cookieJar) Close() error { return nil }
