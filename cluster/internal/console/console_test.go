package console

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/coordinator"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/security/auth"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
	"github.com/mqbridge/mqb/route"
)

const (
	adminToken   = "admin-correct-horse"
	operateToken = "operate-battery-staple"
	readToken    = "read-by-a-dashboard"
)

// fixture is the handler of a node whose routes don't run.
type fixture struct {
	testing.TB
	handler     http.Handler
	coordinator *memory.Client
}

func newFixture(t testing.TB, routes int) *fixture {
	t.Helper()
	tokens, err := auth.ParseTokens([]byte(adminToken + "\noperate oncall " + operateToken + "\nread viewer " + readToken))
	if err != nil {
		t.Fatal(err)
	}

	store, keys, log := memory.New(), lease.NewKeys("mqb"), slog.New(slog.DiscardHandler)
	records := coordinator.New(store, keys)
	t.Cleanup(func() { _, _ = records.Close(), store.Close() })

	registry := connectors.NewRegistry([]connectors.Type{{EndpointType: route.EndpointType{
		Name: "sys", NewConfig: func() any { return new(struct{}) },
		Source: func(any) route.SourceCapabilities {
			return route.SourceCapabilities{StableIdentity: true, Resume: route.ResumeAtPosition, Locality: route.Shared}
		},
		Sink: func(any) route.SinkCapabilities { return route.SinkCapabilities{Locality: route.Shared} },
	}}}, nil)
	routeCatalog := catalog.New(catalog.Config{
		Coordinator: store, Keys: keys, Cluster: "mqb", Registry: registry,
		OpenStore: func(context.Context, *route.Spec) (checkpoint.Store, func() error, error) {
			return records, func() error { return nil }, nil
		},
	})

	file := "routes:\n"
	for i := range routes {
		file += fmt.Sprintf("  orders%03d: {input: {sys: {}}, output: {sys: {}}}\n", i)
	}

	_, err = store.Txn(t.Context(), nil, []lease.Op{lease.Put(keys.ClusterUID(), []byte("uid")), lease.Put(keys.Node("n1"), lease.Encode(lease.Node{Name: "n1"}))})
	if err == nil {
		_, err = routeCatalog.Apply(t.Context(), []byte(file), catalog.ApplyOptions{})
	}

	if err != nil {
		t.Fatal(err)
	}

	valid := func() []*auth.Token { return tokens }
	server := api.New(api.Config{
		Catalog: routeCatalog, Coordinator: store, Keys: keys, Node: "n1", Tokens: valid, Log: log,
		Console: Config{Node: "n1", Cluster: "private-cluster", Tokens: valid, Audit: auth.NewAudit(log), Log: log}.Handler,
	})

	return &fixture{t, server.Handler(), store}
}

// ask sends a call such as "GET /". A POST has the query as its form too. headers are names and values.
func (f *fixture) ask(call string, cookie *http.Cookie, headers ...string) *httptest.ResponseRecorder {
	method, path, _ := strings.Cut(call, " ")
	_, form, _ := strings.Cut(path, "?")
	request := httptest.NewRequestWithContext(f.Context(), method, "http://127.0.0.1:7070"+path, strings.NewReader(form))
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(headers); i += 2 {
		request.Header.Set(headers[i], headers[i+1])
	}

	if cookie != nil {
		request.AddCookie(cookie)
	}

	answer := httptest.NewRecorder()
	f.handler.ServeHTTP(answer, request)
	return answer
}

func (f *fixture) signIn(token string) *http.Cookie {
	f.Helper()
	cookies := f.ask("POST /login?secret="+token, nil).Result().Cookies()
	if len(cookies) != 1 || !cookies[0].HttpOnly || cookies[0].SameSite != http.SameSiteLaxMode {
		f.Fatalf("the login sets the cookies %v", cookies)
	}

	return cookies[0]
}

func (f *fixture) revision() int64 {
	_, revision, err := f.coordinator.List(f.Context(), "/")
	if err != nil {
		f.Fatal(err)
	}

	return revision
}

const someLetter = "route=orders000&ids=0123456789abcdef01234567"

var (
	pagesForAll = []string{"GET /", "GET /routes/orders000", "GET /leases", "GET /cluster", "GET /dead-letters", "GET /try"}
	forOperate  = []string{
		"POST /routes/orders000/pause", "POST /routes/orders000/resume", "POST /nodes/n1/drain", "POST /nodes/n1/undrain", "POST /try?route=orders000",
		"POST /routes/orders000/blocking", "POST /routes/orders000/set-aside?id=0123456789ab",
		"GET /dead-letters?route=orders000", "GET /dead-letters/confirm?route=orders000", "POST /dead-letters/replay?" + someLetter,
	}
	forAdmin = []string{"GET /routes/orders000/rollback?to=1", "POST /routes/orders000/rollback?to=1", "POST /dead-letters/purge?" + someLetter}
	allCalls = append(append(pagesForAll[:len(pagesForAll):len(pagesForAll)], forOperate...), forAdmin...)
)

func TestWithoutALoginThereIsNoData(t *testing.T) {
	t.Parallel()
	f := newFixture(t, 2)
	ended, before := f.signIn(adminToken), f.revision()
	f.ask("POST /logout", ended)

	for _, cookie := range []*http.Cookie{nil, ended, {Name: ended.Name, Value: adminToken}} {
		for _, call := range append([]string{"POST " + api.ConsoleCodePath, "POST /login?secret=wrong"}, allCalls...) {
			answer := f.ask(call, cookie)
			if body := answer.Body.String(); answer.Code != http.StatusUnauthorized || strings.Contains(body, "orders001") || strings.Contains(body, "private-cluster") {
				t.Errorf("%s: %d\n%s", call, answer.Code, body)
			}
		}
	}

	if f.revision() != before {
		t.Error("the cluster has changed")
	}
}

func TestEachRoleIsRefusedWhatTheAPIRefuses(t *testing.T) {
	t.Parallel()
	f := newFixture(t, 1)
	reader, operator, before := f.signIn(readToken), f.signIn(operateToken), f.revision()

	for _, test := range []struct {
		cookie *http.Cookie
		calls  []string
		status int
	}{
		{reader, pagesForAll, http.StatusOK},
		{reader, forOperate, http.StatusForbidden},
		{reader, forAdmin, http.StatusForbidden},
		{operator, forAdmin, http.StatusForbidden},
		// A session is only for the pages.
		{f.signIn(adminToken), []string{"GET /v1/backup", "POST /v1/apply", "POST " + api.ConsoleCodePath}, http.StatusUnauthorized},
	} {
		for _, call := range test.calls {
			if answer := f.ask(call, test.cookie); answer.Code != test.status {
				t.Errorf("%s: %d, want %d\n%s", call, answer.Code, test.status, answer.Body)
			}
		}
	}

	if f.revision() != before {
		t.Error("the cluster has changed")
	}

	if answer := f.ask("POST /routes/orders000/pause", operator); answer.Code != http.StatusSeeOther || f.revision() == before {
		t.Errorf("an operator can't pause: %d", answer.Code)
	}
}

func TestAnotherOriginIsRefused(t *testing.T) {
	t.Parallel()
	f := newFixture(t, 1)
	admin, before := f.signIn(adminToken), f.revision()

	for _, call := range append([]string{"POST /login?secret=" + adminToken, "POST /logout"}, allCalls...) {
		for _, header := range [][]string{{"Sec-Fetch-Site", "same-site"}, {"Origin", "http://127.0.0.1:8080"}} {
			answer := f.ask(call, admin, header...)
			if strings.HasPrefix(call, "POST") && answer.Code != http.StatusForbidden {
				t.Errorf("%s with %v: %d", call, header, answer.Code)
			}

			if policy := answer.Header().Get("Content-Security-Policy"); !strings.Contains(policy, "script-src 'self';") || !strings.Contains(policy, "frame-ancestors 'none'") {
				t.Errorf("%s has the policy %q", call, policy)
			}
		}
	}

	if f.revision() != before {
		t.Error("the cluster has changed")
	}
}

func TestTheLoginLeadsOnlyToThisNode(t *testing.T) {
	t.Parallel()
	f := newFixture(t, 1)
	for next, want := range map[string]string{
		"/leases?route=a": "/leases?route=a", "//example.com": "/", `/\example.com`: "/", "/\t/example.com": "/", "https://example.com": "/", "": "/",
	} {
		if got := f.ask("POST /login?secret="+readToken+"&next="+url.QueryEscape(next), nil).Header().Get("Location"); got != want {
			t.Errorf("%q leads to %q, want %q", next, got, want)
		}
	}
}

func TestALongListHasPages(t *testing.T) {
	t.Parallel()
	f := newFixture(t, routesPerPage+1)
	reader := f.signIn(readToken)

	first, last := f.ask("GET /?q=ord", reader).Body.String(), f.ask("GET /?page=99", reader).Body.String()
	if strings.Count(first, "<tbody") != routesPerPage || !strings.Contains(first, `href="/?page=2&amp;q=ord"`) {
		t.Errorf("the first page is\n%s", first)
	}

	if strings.Count(last, "<tbody") != 1 || !strings.Contains(last, "51–51 of 51") {
		t.Errorf("the last page is\n%s", last)
	}
}

// stalledBody is the form of a client that sends nothing.
type stalledBody struct{ began, end chan struct{} }

func (b stalledBody) Read([]byte) (int, error) {
	b.began <- struct{}{}
	<-b.end
	return 0, io.ErrUnexpectedEOF
}

func TestStalledLoginsLeaveTheNodeToOthers(t *testing.T) {
	t.Parallel()
	f := newFixture(t, 1)
	reader, body := f.signIn(readToken), stalledBody{make(chan struct{}), make(chan struct{})}

	var logins sync.WaitGroup
	defer logins.Wait()
	defer close(body.end)

	for range 100 {
		request := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "http://127.0.0.1:7070/login", body)
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		answered := make(chan struct{})
		logins.Go(func() { defer close(answered); f.handler.ServeHTTP(httptest.NewRecorder(), request) })

		select {
		case <-body.began:
		case <-answered:
		}
	}

	if answer := f.ask("GET /", reader); answer.Code != http.StatusOK {
		t.Errorf("a client that is signed in gets %d: %s", answer.Code, answer.Body)
	}
}

func TestAnEditThatCannotBeStoredIsShownAgain(t *testing.T) {
	t.Parallel()
	f := newFixture(t, 1) // its route has no dlq
	answer := f.ask("POST /dead-letters/replay?"+someLetter+"&payload=my+long+edit", f.signIn(adminToken))
	if body := answer.Body.String(); !strings.Contains(body, "my long edit") || strings.Contains(body, "0 dead letters") {
		t.Errorf("the page is\n%s", body)
	}
}
