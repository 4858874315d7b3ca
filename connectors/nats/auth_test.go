//go:build servers

package nats_test

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nkeys"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// key is the NKey of an operator, an account or a user.
type key struct {
	pair         nkeys.KeyPair
	public, seed string
}

func newKey(t *testing.T, kind nkeys.PrefixByte) key {
	t.Helper()
	pair, err := nkeys.CreatePair(kind, nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}

	public, _ := pair.PublicKey()
	seed, _ := pair.Seed()
	return key{pair, public, string(seed)}
}

// issue returns a JWT for subject, as nsc does. claims are the fields of its object "nats".
func (k key) issue(subject key, claims string) string {
	encode := base64.RawURLEncoding.EncodeToString
	text := encode([]byte(`{"typ":"JWT","alg":"ed25519-nkey"}`)) + "." +
		encode(fmt.Appendf(nil, `{"iat":1,"iss":%q,"sub":%q,"nats":{"version":2,%s}}`, k.public, subject.public, claims))
	signature, _ := k.pair.Sign([]byte(text))
	return text + "." + encode(signature)
}

const noLimits = `"subs":-1,"data":-1,"payload":-1`

// credentials returns the .creds file of a user of this account.
func (k key) credentials(user key) string {
	return "-----BEGIN NATS USER JWT-----\n" + k.issue(user, `"type":"user",`+noLimits) + "\n------END NATS USER JWT------\n\n" +
		"-----BEGIN USER NKEY SEED-----\n" + user.seed + "\n------END USER NKEY SEED------\n"
}

func writeFile(t *testing.T, name, content string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// wantRoundTrip writes a message with these keys, and reads it as a log and as a queue.
func wantRoundTrip(t *testing.T, keys string) {
	t.Helper()
	if err := runs.NewPartition(t).Write(newSink(t, "%s", keys), string(payload(0))); err != nil {
		t.Fatal(err)
	}

	for _, mode := range []string{"deliver_policy: last", "consumer: c"} {
		p := runs.NewPartition(t)
		reader := nextRun(p, newSource(t, "%s, %s", keys, mode))
		wantNumbers(t, readSettling(p, reader, 1), 0)
		_ = reader.Close()
	}
}

func TestACredentialsFileLogsInToAServerInOperatorMode(t *testing.T) {
	t.Parallel()
	operator, account, system := newKey(t, nkeys.PrefixByteOperator), newKey(t, nkeys.PrefixByteAccount), newKey(t, nkeys.PrefixByteAccount)
	limits := `"type":"account","limits":{"conn":-1,"imports":-1,"exports":-1,"wildcards":true,` + noLimits
	server := harness.StartNATSWith(t, fmt.Sprintf("operator: %q\nsystem_account: %s\nresolver: MEMORY\nresolver_preload { %s: %q, %s: %q }",
		operator.issue(operator, `"type":"operator"`), system.public,
		system.public, operator.issue(system, limits+"}"),
		account.public, operator.issue(account, limits+`,"disk_storage":-1,"mem_storage":-1,"streams":-1,"consumer":-1}`)))

	user, file := newKey(t, nkeys.PrefixByteUser), filepath.Join(t.TempDir(), "user.creds")
	keys := fmt.Sprintf("url: %s, subject: orders.new, stream_max_bytes: 1MB, credentials_file: %s", server.URL(), file)
	sink := newSink(t, "%s", keys)
	runs.WantRetry(t, sink.Check(t.Context()), "credentials_file", "no such file")

	for content, says := range map[string]string{
		newKey(t, nkeys.PrefixByteAccount).credentials(user): "Authorization Violation",
		user.seed: "no user JWT found",
		strings.Replace(account.credentials(user), user.seed, account.seed, 1): "not the seed of a user",
	} {
		writeFile(t, file, content)
		err := sink.Check(t.Context())
		runs.WantRetry(t, err, says)
		if strings.Contains(err.Error(), user.seed) || strings.Contains(err.Error(), account.seed) {
			t.Errorf("%q has a seed", err)
		}
	}

	writeFile(t, file, strings.TrimSpace(strings.ReplaceAll(account.credentials(user), "\n", "\r\n")))
	if err := sink.Check(t.Context()); err != nil {
		t.Errorf("with a renewed file: %v", err)
	}

	wantRoundTrip(t, keys)
}

func TestAnNKeyLogsIn(t *testing.T) {
	t.Parallel()
	user, file := newKey(t, nkeys.PrefixByteUser), filepath.Join(t.TempDir(), "user.nk")
	writeFile(t, file, user.seed+"\n")
	server := harness.StartNATSWith(t, "authorization { users = [{nkey: "+user.public+"}] }")
	keys := "url: " + server.URL() + ", stream_max_bytes: 1MB, "

	spec := decode(t, "nats: {"+keys+"subject: a, nkey_seed: "+user.seed+"}", `"null": {}`)
	if shown := spec.Masked(); strings.Contains(shown, user.seed) || !strings.Contains(shown, "nkey_seed") {
		t.Errorf("the route is shown as %s", shown)
	}

	wantRoundTrip(t, keys+"subject: a.a, nkey_file: "+file)
	wantRoundTrip(t, keys+"subject: b.b, nkey_seed: "+user.seed)
	runs.WantRetry(t, newSink(t, "%ssubject: a, nkey_seed: %s", keys, newKey(t, nkeys.PrefixByteUser).seed).Check(t.Context()), "Authorization Violation", "the NKey")

	err := newSink(t, "%ssubject: a, nkey_seed: hunter2", keys).Check(t.Context())
	if connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "nkey_seed: not the seed") || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("%v", err)
	}
}

func TestKeyFilesAreWithinTheLimitsOfTheNode(t *testing.T) {
	t.Parallel()
	root, outside := t.TempDir(), filepath.Join(t.TempDir(), "user.nk")
	writeFile(t, outside, newKey(t, nkeys.PrefixByteUser).seed)
	rules, err := access.New(access.Options{FileRoots: []string{root}})
	if err != nil {
		t.Fatal(err)
	}

	registry := builtin.Registry().WithAccess(rules)
	for _, setting := range []string{"credentials_file", "nkey_file"} {
		decode := func(file string) (*route.Spec, error) {
			return route.DecodeRoute("orders", fmt.Sprintf("input: {nats: {url: %s, stream: s, %s: %s}}\n", harness.NATS(t).URL(), setting, file), registry)
		}

		if _, err := decode(outside); err == nil || !strings.Contains(err.Error(), setting) {
			t.Errorf("%s outside: %v", setting, err)
		}

		// The file becomes a link after the route was accepted.
		link := filepath.Join(root, setting)
		spec, err := decode(link)
		if err != nil {
			t.Fatal(err)
		}

		if err := os.Symlink(outside, link); err != nil {
			t.Fatal(err)
		}

		source, err := registry.Source(spec, connectors.Env{})
		if err == nil {
			err = source.Check(t.Context())
			_ = source.Close()
		}

		if !access.IsDenied(err) {
			t.Errorf("%s as a link: %v", setting, err)
		}
	}
}

func TestAStreamIsReachedInItsDomainThroughALeafNode(t *testing.T) {
	t.Parallel()
	port := harness.FreePort(t)
	hub := harness.StartNATSWith(t, fmt.Sprintf(`jetstream { domain: hub }, leafnodes { listen: "127.0.0.1:%d" }`, port))
	leaf := harness.StartNATSWith(t, fmt.Sprintf(`jetstream { domain: edge }, leafnodes { remotes: [{url: "nats://127.0.0.1:%d"}] }`, port))
	remote := newStream(t, hub)
	keys := fmt.Sprintf("url: %s, domain: hub, subject: %s", leaf.URL(), remote.subject("a"))
	source := newSource(t, "%s", keys)
	harness.Eventually(t, 20*time.Second, func() error { return source.Check(t.Context()) })

	runs.WantRetry(t, newSource(t, "url: %s, stream: %s", leaf.URL(), remote.config.Name).Check(t.Context()), "stream not found")
	runs.WantRetry(t, newSource(t, "url: %s, domain: other, stream: s", leaf.URL()).Check(t.Context()), "in domain other", "correct domain")
	wantRoundTrip(t, keys)
	wantRoundTrip(t, fmt.Sprintf("url: %s, domain: hub, stream: KV_b, subject: $KV.b.key, stream_max_bytes: 1MB", leaf.URL()))

	// The stream of the leaf node answers first, but it is the other one that counts.
	local := &testStream{js: reconnect(t, leaf), config: remote.config}
	local.create(t)
	remote.config.MaxMsgSize = 10
	if _, err := remote.js.UpdateStream(t.Context(), remote.config); err != nil {
		t.Fatal(err)
	}

	if err := newRun(t, message.Position{}).write(newSink(t, "%s", keys), string(payload(1))); connectors.Classify(err) != connectors.ClassData {
		t.Errorf("a message that only the other domain has stored: %v", err)
	}
}
