// Package auth authenticates clients and nodes with tokens.
//
// A token is a secret that both ends of a connection know. Both derive a key from it, and
// prove in a TLS handshake that they have the key. The token itself is not sent, so a program
// that listens at a node's address cannot steal it.
package auth

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"net/http"
	"strings"
	"time"
)

// Role defines what a client may do. Each role includes the lower ones.
type Role int

// The roles; see docs/operation/security.md.
const (
	None Role = iota
	Read
	Operate
	Admin
)

var roleNames = []string{"none", "read", "operate", "admin"}

func (r Role) String() string { return roleNames[r] }

const (
	// minTokenBytes prevents offline guessing, since a recorded handshake can verify guesses.
	minTokenBytes = 16
	maxTokenBytes = 4096
	maxTokens     = 256
)

// Token is a secret with the role that it grants.
type Token struct {
	Role Role
	// Name names the client in audit lines; "" if the file has no name.
	Name string

	secret string
	digest [sha256.Size]byte
	key    ed25519.PublicKey
	conf   *tls.Config
}

// ParseTokens parses a token file. Each line is a token with the role admin, or a role, a name
// and a token. It skips empty lines and comments, which start with #. Errors contain the
// line number but never a token (invariant 11).
func ParseTokens(text []byte) ([]*Token, error) {
	var tokens []*Token
	number := 0

	for line := range bytes.Lines(text) {
		number++
		fields := strings.Fields(string(line))
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}

		if len(tokens) == maxTokens {
			return nil, fmt.Errorf("line %d: more than %d tokens", number, maxTokens)
		}

		token, err := parseToken(fields)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}

		tokens = append(tokens, token)
	}

	if len(tokens) == 0 {
		return nil, errors.New("no token (create one with openssl rand -hex 32)")
	}

	return tokens, nil
}

func parseToken(fields []string) (*Token, error) {
	t := &Token{Role: Admin, secret: fields[len(fields)-1]}

	switch len(fields) {
	case 1:
	case 3:
		t.Name, t.Role = fields[1], None
		for role, name := range roleNames {
			if name == fields[0] {
				t.Role = Role(role)
			}
		}

		if t.Role == None {
			return nil, errors.New("unknown role (use read, operate or admin)")
		}
	default:
		return nil, errors.New("each line must be TOKEN or ROLE NAME TOKEN")
	}

	if len(t.secret) < minTokenBytes || len(t.secret) > maxTokenBytes {
		return nil, fmt.Errorf("a token must have %d to %d characters (create one with openssl rand -hex 32)", minTokenBytes, maxTokenBytes)
	}

	for _, c := range []byte(t.secret) {
		if c <= ' ' || c > '~' {
			return nil, errors.New("a token must be printable ASCII")
		}
	}

	return t, t.deriveKey()
}

// deriveKey creates the key pair of a token and a certificate for it. Only the key of the
// certificate matters.
func (t *Token) deriveKey() error {
	t.digest = sha256.Sum256([]byte(t.secret))
	seed, err := hkdf.Key(sha256.New, []byte(t.secret), nil, "mqb token", ed25519.SeedSize)
	if err != nil {
		return fmt.Errorf("derive a key: %w", err)
	}

	private := ed25519.NewKeyFromSeed(seed)
	t.key = private.Public().(ed25519.PublicKey)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, t.key, private)
	if err != nil {
		return fmt.Errorf("derive a certificate: %w", err)
	}

	t.conf = &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}},
		// The server name tells the server which token to prove.
		ServerName: t.keyID(),
		ClientAuth: tls.RequireAnyClientCert,
		// The certificates are self-signed, and verify accepts only the key of this token.
		InsecureSkipVerify:     true, // #nosec G402 -- see verify
		VerifyConnection:       t.verifyPeer,
		SessionTicketsDisabled: true,
	}
	return nil
}

// keyID identifies the token by its public key.
func (t *Token) keyID() string {
	sum := sha256.Sum256(t.key)
	return hex.EncodeToString(sum[:16])
}

// String identifies the token without showing it.
func (t *Token) String() string {
	name := cmp.Or(t.Name, "token")
	return name + "-" + t.keyID()[:8]
}

func (t *Token) verifyPeer(state tls.ConnectionState) error {
	if len(state.PeerCertificates) == 0 || !t.key.Equal(state.PeerCertificates[0].PublicKey) {
		return ErrUnproven
	}

	return nil
}

// Authorize adds the token to a request. Use it only after the server's certificate was
// verified.
func (t *Token) Authorize(h http.Header) { h.Set("Authorization", "Bearer "+t.secret) }

// FindSecret returns the token with this secret; nil if there is none. It takes constant time.
func FindSecret(tokens []*Token, secret string) (found *Token) {
	digest := sha256.Sum256([]byte(secret))
	for _, t := range tokens {
		if subtle.ConstantTimeCompare(digest[:], t.digest[:]) == 1 {
			found = t
		}
	}

	return found
}

// FindProven returns the token that the other end of a connection has proven; nil if there
// is none.
func FindProven(tokens []*Token, state tls.ConnectionState) *Token {
	for _, t := range tokens {
		if t.verifyPeer(state) == nil {
			return t
		}
	}

	return nil
}
