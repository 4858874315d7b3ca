package auth

import (
	"encoding/base64"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const viewerSecret = "read-by-a-dashboard"

func sessionTokens(t testing.TB) []*Token {
	t.Helper()
	tokens, err := ParseTokens([]byte("admin-correct-horse\nread viewer " + viewerSecret))
	if err != nil {
		t.Fatal(err)
	}

	return tokens
}

func TestCodesAndSessionsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tokens := sessionTokens(t)
		sessions := NewSessions(func() []*Token { return tokens })
		used, late := sessions.NewCode(tokens[1].Client()), sessions.NewCode(tokens[1].Client())

		value, client, ok := sessions.Start(used)
		if !ok || client.Role != Read {
			t.Fatalf("the code gives %+v, %v", client, ok)
		}

		if _, _, ok := sessions.Start(used); ok {
			t.Error("a code works twice")
		}

		time.Sleep(CodeLife)
		if _, _, ok := sessions.Start(late); ok {
			t.Error("a code works after its time")
		}

		ended, _, _ := sessions.Start(viewerSecret)
		sessions.End(ended)
		if _, ok := sessions.Find(ended); ok {
			t.Error("a session works after its end")
		}

		if _, ok := sessions.Find(value); !ok {
			t.Error("the other session has ended too")
		}

		time.Sleep(SessionLife)
		if _, ok := sessions.Find(value); ok {
			t.Error("a session works after its time")
		}
	})
}

func TestASessionLivesAsLongAsItsToken(t *testing.T) {
	t.Parallel()
	tokens := sessionTokens(t)
	valid := func() []*Token { return tokens }
	sessions, restarted := NewSessions(valid), NewSessions(valid)

	byToken, _, _ := sessions.Start(viewerSecret)
	byCertificate, _, _ := sessions.Start(sessions.NewCode(Client{Name: "certificate ops", Role: Admin}))
	if _, ok := restarted.Find(byToken); !ok {
		t.Error("the session of a token ends with the process")
	}

	if client, _ := sessions.Find(byCertificate); client.Role != Admin {
		t.Errorf("the session of a certificate is that of %+v", client)
	}

	code := sessions.NewCode(tokens[1].Client())
	tokens = tokens[:1]
	if _, ok := sessions.Find(byToken); ok {
		t.Error("a session outlives its token")
	}

	if _, _, ok := sessions.Start(code); ok {
		t.Error("a code outlives its token")
	}
}

// Whoever has the read token can sign sessions with it.
func FuzzASessionNeverHasMoreRightsThanItsToken(f *testing.F) {
	tokens := sessionTokens(f)
	sessions := NewSessions(func() []*Token { return tokens })
	for _, name := range []string{tokens[0].String(), tokens[1].String(), "certificate ops", ""} {
		f.Add(`{"name":"` + name + `","role":3,"expires":"2999-01-01T00:00:00Z"}`)
	}

	f.Fuzz(func(t *testing.T, content string) {
		encoded := base64.RawURLEncoding.EncodeToString([]byte(content))
		for _, value := range []string{content, encoded + ".", encoded + "." + sessions.sign(tokens[1].Client(), encoded)} {
			if client, ok := sessions.Find(value); ok && (client.Role != Read || !strings.HasPrefix(client.Name, "viewer-")) {
				t.Errorf("%s signs in as %+v", content, client)
			}
		}
	})
}

func TestUnusedCodesAreBounded(t *testing.T) {
	t.Parallel()
	sessions := NewSessions(nil)
	for range maxRemembered {
		sessions.NewCode(Client{Name: "anybody", Role: Admin})
	}

	if _, _, ok := sessions.Start(sessions.NewCode(Client{Name: "anybody", Role: Admin})); !ok || len(sessions.codes) >= maxRemembered {
		t.Errorf("the newest code works: %v; %d are left", ok, len(sessions.codes))
	}
}
