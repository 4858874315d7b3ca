package auth

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"maps"
	"strings"
	"sync"
	"time"
)

const (
	// SessionLife is how long a browser stays signed in.
	SessionLife = 12 * time.Hour
	// CodeLife is how long a sign-in code is valid.
	CodeLife = 10 * time.Minute
	// maxRemembered limits the unused codes, and the sessions that were ended early (invariant 8).
	maxRemembered = 4096
)

// Sessions signs browsers in. Safe for concurrent use.
//
// A session is a value that is signed with the token of its client. So it survives a restart of the
// node, and ends when the token is removed. Clients with a certificate have no token, and their sessions
// end with the process.
type Sessions struct {
	tokens     func() []*Token
	processKey string

	mu    sync.Mutex
	codes expiring[Client]
	ended expiring[struct{}]
}

// session is the signed content of a session.
type session struct {
	ID      string    `json:"id"`
	Name    string    `json:"name"`
	Role    Role      `json:"role"`
	Expires time.Time `json:"expires"`
}

// NewSessions returns the sessions of a node. tokens is nil if the node has none.
func NewSessions(tokens func() []*Token) *Sessions {
	if tokens == nil {
		tokens = func() []*Token { return nil }
	}

	return &Sessions{tokens: tokens, processKey: rand.Text(), codes: expiring[Client]{}, ended: expiring[struct{}]{}}
}

// NewCode returns a code with which one browser can sign in as the client.
func (s *Sessions) NewCode(client Client) string {
	s.mu.Lock()
	defer s.mu.Unlock()

	code := rand.Text()
	s.codes.put(code, client, CodeLife)
	return code
}

// Start exchanges a code or a token for a session. A code works once.
func (s *Sessions) Start(secret string) (value string, client Client, ok bool) {
	s.mu.Lock()
	client, ok = s.codes.get(secret)
	delete(s.codes, secret)
	s.mu.Unlock()

	if token := FindSecret(s.tokens(), secret); token != nil {
		client, ok = token.Client(), true
	}

	if !ok {
		return "", Client{}, false
	}

	content, _ := json.Marshal(session{ID: rand.Text(), Name: client.Name, Role: client.Role, Expires: time.Now().Add(SessionLife)})
	encoded := base64.RawURLEncoding.EncodeToString(content)
	value = encoded + "." + s.sign(client, encoded)

	// The token of a code may have been removed since.
	client, ok = s.Find(value)
	return value, client, ok
}

// Find returns the client of a session, if the session is valid.
func (s *Sessions) Find(value string) (Client, bool) {
	_, client, ok := s.verify(value)
	return client, ok
}

// End makes this process refuse a session.
func (s *Sessions) End(value string) {
	content, _, ok := s.verify(value)
	if !ok {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended.put(content.ID, struct{}{}, SessionLife)
}

func (s *Sessions) verify(value string) (content session, client Client, ok bool) {
	encoded, signature, _ := strings.Cut(value, ".")
	raw, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || json.Unmarshal(raw, &content) != nil {
		return session{}, Client{}, false
	}

	// Whoever has a token can sign anything with it, so the role comes from the token.
	client = Client{Name: content.Name, Role: content.Role}
	for _, token := range s.tokens() {
		if token.String() == content.Name {
			client = token.Client()
			break
		}
	}

	s.mu.Lock()
	_, hasEnded := s.ended.get(content.ID)
	s.mu.Unlock()

	if hasEnded || time.Now().After(content.Expires) || !hmac.Equal([]byte(signature), []byte(s.sign(client, encoded))) {
		return session{}, Client{}, false
	}

	return content, client, true
}

func (s *Sessions) sign(client Client, text string) string {
	key := s.processKey
	if client.token != nil {
		key = client.token.secret
	}

	mac := hmac.New(sha256.New, []byte(key))
	mac.Write([]byte("mqb session " + text))
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

// expiring has up to maxRemembered values, each for a limited time.
type expiring[V any] map[string]expiringValue[V]

type expiringValue[V any] struct {
	value   V
	expires time.Time
}

func (e expiring[V]) get(key string) (value V, ok bool) {
	if entry, ok := e[key]; ok && time.Now().Before(entry.expires) {
		return entry.value, true
	}

	return value, false
}

// put makes room by removing the value that would expire first.
func (e expiring[V]) put(key string, value V, life time.Duration) {
	now := time.Now()
	maps.DeleteFunc(e, func(_ string, entry expiringValue[V]) bool { return now.After(entry.expires) })

	if len(e) >= maxRemembered {
		first := ""
		for key, entry := range e {
			if first == "" || entry.expires.Before(e[first].expires) {
				first = key
			}
		}

		delete(e, first)
	}

	e[key] = expiringValue[V]{value, now.Add(life)}
}
