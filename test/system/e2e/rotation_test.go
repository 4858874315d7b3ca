//go:build servers

package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/internal/growing"
)

const (
	oldToken = "the-token-of-yesterday"
	newToken = "the-token-of-tomorrow"
)

// Hazard: a new token or certificate needs a restart, or ends connections that carry
// commits.
//
//tier:soak tokens
func TestTokensAndCertificatesRotateWhileRecordsMove(t *testing.T) {
	t.Run("tokens", func(t *testing.T) { testRotation(t, false) })
	t.Run("tokens, certificates and authority", func(t *testing.T) { testRotation(t, true) })
}

func testRotation(t *testing.T, withTLS bool) {
	f := fleettest.New(t, "")
	path := func(name string) string { return filepath.Join(f.Dir, name) }
	replaceFile(t, path("token"), oldToken)
	t.Setenv("MQBCTL_TOKEN_FILE", path("token"))
	f.Env = []string{"MQBD_TOKEN_FILE=" + path("token")}

	before, after := harness.NewAuthority(t), harness.NewAuthority(t)
	if withTLS {
		replaceFile(t, path("ca"), readText(t, before.CA))
		replacePair(t, f.Dir, before.Issue(t, "node"))
		t.Setenv("MQBCTL_CA", path("ca"))
		f.Env = append(f.Env, "MQBD_TLS_CA="+path("ca"), "MQBD_TLS_CERT="+path("cert"), "MQBD_TLS_KEY="+path("key"))
	}

	fleettest.Start(t, f, "n1", "n2", "n3")
	in := growing.CSV(t, f.Dir, 3, 100)
	fleettest.Apply(t, f, in.Parts("orders", path("out"), "batch_size: 50", "roll: {records: 50}"))
	fleettest.Must(t, f.Until(t.Context(), time.Minute, "each node has a partition", func(l fleet.Leases) bool {
		return l.Count("running", "n1") == 1 && l.Count("running", "n2") == 1 && l.Count("running", "n3") == 1
	}))
	started, err := f.Leases(t.Context())
	fleettest.Must(t, err)

	replaceFile(t, path("token"), newToken+"\n"+oldToken)
	everyNodeAnswers(t, f)
	if withTLS {
		replaceFile(t, path("ca"), readText(t, before.CA)+readText(t, after.CA))
		everyNodeAnswers(t, f)
		replacePair(t, f.Dir, after.Issue(t, "node"))
		everyNodeAnswers(t, f)
		replaceFile(t, path("ca"), readText(t, after.CA))
	}

	replaceFile(t, path("token"), newToken)
	everyNodeAnswers(t, f)
	replaceFile(t, path("old"), oldToken)
	var refused *fleet.ExitError
	if _, err := f.Ctl(t.Context(), "nodes", "--token-file", path("old")); !errors.As(err, &refused) || refused.Code != 5 {
		t.Errorf("the removed token: %v", err)
	}

	// Connections with the removed token end meanwhile, and others take their place.
	parts, err := filepath.Glob(path("out/part-*"))
	fleettest.Must(t, err)
	fleettest.AwaitParts(t, path("out"), len(parts)+30)
	now, err := f.Leases(t.Context())
	fleettest.Must(t, err)
	for i := range started {
		if now[i].State != "running" || now[i].Epoch != started[i].Epoch || now[i].Owner != started[i].Owner {
			t.Errorf("%s stopped on the way: %+v, then %+v", started[i].Partition, started[i], now[i])
		}
	}

	fleettest.Must(t, f.Start("n4"))
	fleettest.Must(t, f.Active(t.Context(), 4))
	in.CheckParts(f, "orders", path("out"))
}

// everyNodeAnswers asks each node with the current files.
func everyNodeAnswers(t *testing.T, f *fleet.Fleet) {
	t.Helper()
	for _, name := range []string{"n1", "n2", "n3"} {
		_, err := fleet.Run(t.Context(), filepath.Join(f.Bin, "mqbctl"), "--server", f.Addr(name), "nodes")
		fleettest.Must(t, err)
	}
}

func replacePair(t *testing.T, dir string, id *harness.Identity) {
	t.Helper()
	replaceFile(t, filepath.Join(dir, "cert"), readText(t, id.Cert))
	replaceFile(t, filepath.Join(dir, "key"), readText(t, id.Key))
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	fleettest.Must(t, err)
	return string(text)
}

func replaceFile(t *testing.T, path, text string) {
	t.Helper()
	fleettest.Must(t, os.WriteFile(path+".next", []byte(text), 0o600))
	fleettest.Must(t, os.Rename(path+".next", path))
}
