package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/internal/security/auth"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/test/harness"
)

// contactPeers are processes that serve one address, one after the other.
type contactPeers struct {
	t           *testing.T
	config      *Config
	credentials *nodeAccess
	address     string
	connections atomic.Int64
}

// serve starts a process. lacksCoordinator gives its answers.
func (p *contactPeers) serve(name string, lacksCoordinator func() bool) (kill func()) {
	listener, err := net.Listen("tcp", p.address)
	if err != nil {
		p.t.Fatal(err)
	}

	server := api.New(api.Config{
		Node: name, Tokens: p.credentials.validTokens(), ClientCertificates: p.config.clientCertificates(),
		LacksCoordinator: lacksCoordinator, Log: slog.New(slog.DiscardHandler),
	}).HTTP()
	server.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			p.connections.Add(1)
		}
	}

	go func() { _ = server.Serve(p.credentials.wrapListener(listener)) }()
	kill = func() { _, _ = server.Close(), listener.Close() }
	p.t.Cleanup(kill)

	return kill
}

func TestQuestionsAboutAnOutageShareAConnectionAndGetFreshAnswers(t *testing.T) {
	t.Parallel()
	own, token := harness.NewAuthority(t).Issue(t, "node"), filepath.Join(t.TempDir(), "token")
	if err := auth.CreateFile(token); err != nil {
		t.Fatal(err)
	}

	for name, access := range map[string]client.Access{
		"token":       {TokenFile: token},
		"certificate": {CAFile: own.CA, CertFile: own.Cert, KeyFile: own.Key},
		"both":        {CAFile: own.CA, CertFile: own.Cert, KeyFile: own.Key, TokenFile: token},
	} {
		t.Run(name, func(t *testing.T) { askThroughChanges(t, &Config{Access: access}) })
	}
}

func askThroughChanges(t *testing.T, config *Config) {
	log := slog.New(slog.DiscardHandler)
	credentials, err := config.openAccess(log)
	if err != nil {
		t.Fatal(err)
	}

	kept := newContacts(credentials)
	defer kept.close()
	peers := &contactPeers{t: t, config: config, credentials: credentials, address: fmt.Sprint("127.0.0.1:", harness.FreePort(t))}
	asker := api.New(api.Config{Peer: credentials.peer, Contact: kept.get, Log: log})
	ask := func(ctx context.Context) (bool, error) {
		return asker.AskContact(ctx, lease.Node{Name: "n2", Address: peers.address})
	}

	asked, answers := make(chan struct{}, 1), make(chan bool)
	kill := peers.serve("n2", func() bool { asked <- struct{}{}; return <-answers })
	checkAnswer := func(want bool) {
		t.Helper()
		go func() { <-asked; answers <- want }()
		if lacks, err := ask(t.Context()); err != nil || lacks != want {
			t.Fatalf("got %v, want %v: %v", lacks, want, err)
		}
	}

	for i := range 10 {
		checkAnswer(i%2 == 0)
	}

	if opened := peers.connections.Load(); opened != 1 {
		t.Errorf("%d connections for 10 questions", opened)
	}

	// An answer that comes too late must not count for the next question.
	late, giveUp := context.WithCancel(t.Context())
	go func() { <-asked; giveUp() }()
	if _, err := ask(late); !errors.Is(err, context.Canceled) {
		t.Fatalf("a frozen node: %v", err)
	}

	answers <- true
	checkAnswer(false)

	kill()
	kill = peers.serve("n3", func() bool { return true })
	if _, err := ask(t.Context()); err == nil || !strings.Contains(err.Error(), "node n3 answers") {
		t.Errorf("a replaced node: %v", err)
	}

	kill()
	if _, err := ask(t.Context()); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a dead node: %v", err)
	}
}
