package kafka

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// The pause between two rounds of a follower is followRest times the last round, within these limits.
const (
	minFollowPause, maxFollowPause = 5 * time.Second, time.Minute
	followRest                     = 10
	followTimeout                  = 5 * time.Minute
)

// follower moves the groups in the partitions that run on this node.
type follower struct {
	sink    *sink
	life    wait.Lifetime
	start   sync.Once
	running sync.WaitGroup
	origins sync.Map // of *origin
}

// add follows a partition until its run ends.
func (f *follower) add(run context.Context, o *origin) {
	f.origins.Store(o, nil)
	context.AfterFunc(run, func() { f.origins.Delete(o) })
	f.start.Do(func() { f.running.Go(f.run) })
}

func (f *follower) close() {
	f.life.End()
	f.start.Do(func() {})
	f.running.Wait()
}

func (f *follower) run() {
	client, err := f.sink.newCommitClient()
	if err != nil {
		return // the runs have failed with the same settings
	}
	defer client.Close()

	warned := map[string]bool{}
	for pause := minFollowPause; wait.Sleep(f.life, pause) == nil; {
		began := time.Now()
		records, log := f.currentRecords()
		if len(records) == 0 {
			continue
		}

		problems := f.follow(client, records)
		for group, err := range problems {
			if !warned[group] && f.life.Err() == nil {
				log.Warn("kafka: consumer groups don't follow (mqbctl groups shows them)", "group", group, "error", err)
			}
		}

		clear(warned)
		for group := range problems {
			warned[group] = true
		}

		pause = min(max(minFollowPause, followRest*time.Since(began)), maxFollowPause)
	}
}

func (f *follower) currentRecords() (records map[string]checkpoint.Record, log *slog.Logger) {
	records = map[string]checkpoint.Record{}
	for key := range f.origins.Range {
		o := key.(*origin)
		records[o.claim.Partition.ID], log = *o.committed.Load(), o.claim.Log
	}

	return records, log
}

// follow makes one round, and returns the problems by group. It needs no gate, since any node's translation is right.
func (f *follower) follow(client *kgo.Client, records map[string]checkpoint.Record) (problems map[string]error) {
	defer panics.Recover(func(bug error) { problems = map[string]error{"*": bug} })

	ctx, cancel := context.WithTimeout(f.life, followTimeout)
	defer cancel()

	found := &survey{sink: f.sink, purpose: following, records: records}
	if err := found.run(ctx, f.sink.config.groupPattern().MatchString); err != nil {
		return map[string]error{"*": err}
	}

	problems = map[string]error{}
	for _, group := range found.groups {
		if err := found.commit(ctx, client, group); err != nil && !errors.Is(err, errGroupChanged) {
			problems[group.Name] = err
		} else if group.State == connectors.GroupBlocked {
			problems[group.Name] = errors.New(group.Reason)
		}
	}

	return problems
}
