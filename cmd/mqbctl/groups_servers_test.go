//go:build servers

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
	runcmd "github.com/mqbridge/mqb/cmd/mqbctl/internal/run"
	"github.com/mqbridge/mqb/test/harness"
)

// The tests of the connector move groups. This one only shows that the calls reach the route.
func TestGroupsReachesARunBeforeAndAfterItsEnd(t *testing.T) {
	t.Parallel()
	broker, dir := harness.Kafka(t), filepath.Join(t.TempDir(), "s")
	topic := broker.Topic(t, 1)
	broker.ProduceN(t, topic, 0, 0, 3)

	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: topic, At: 1, LeaderEpoch: -1})
	admin := broker.Admin(t)
	harness.Eventually(t, time.Minute, func() error { return admin.CommitAllOffsets(t.Context(), topic, offsets) })

	own := filepath.Join(dir, "api", "notes.txt")
	if err := errors.Join(os.MkdirAll(filepath.Dir(own), 0o700), os.WriteFile(own, nil, 0o600)); err != nil {
		t.Fatal(err)
	}

	running, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	follow := runcmd.Command(&cli.App{Out: io.Discard, Err: io.Discard})
	follow.SilenceErrors, follow.SilenceUsage = true, true
	follow.SetArgs([]string{"--follow", "--data-dir", dir, writeFile(t, "r.yaml", fmt.Sprintf(`mirror: {faithful_copy: true,
  input: {kafka: {url: %[1]q, topic: %[2]s}}, output: {kafka: {url: %[1]q, topic: %[2]s-copy, transactions: true, groups: [%[2]s]}}}`, broker.Addr, topic))})
	go func() { ended <- follow.ExecuteContext(running) }()

	expectAnswers := func() {
		t.Helper()
		if r := mqbctl(t, "", "groups", "mirror", "--data-dir", dir); r.code != 0 || !strings.Contains(r.out, topic) {
			t.Errorf("list: %+v", r)
		}

		err := datadir.WithGroups(dir, func(cl *client.Client) error {
			_, err := cl.Verify(t.Context(), "mirror", api.VerifyRequest{Quick: true, SkipLag: true})
			return err
		})
		if err != nil {
			t.Errorf("the quick check of a hand-over: %v", err)
		}

		if r := mqbctl(t, "", "groups", "mirror", "--data-dir", dir, "--hand-over", "other"); !strings.Contains(r.err, "doesn't name it") {
			t.Errorf("hand-over: %+v", r)
		}
	}

	harness.Eventually(t, time.Minute, func() error {
		if !datadir.ServesGroups(dir) {
			return errors.New("the run doesn't answer")
		}

		return nil
	})
	expectAnswers()
	stop()
	<-ended
	expectAnswers()
	if _, err := os.Stat(own); err != nil {
		t.Errorf("a file of the user has gone: %v", err)
	}
}
