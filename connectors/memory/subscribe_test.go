//go:build servers

package memory_test

import (
	"slices"
	"testing"

	"github.com/mqbridge/mqb/test/runs"
)

func TestEachSubscriberGetsEveryRecordAndMayLeave(t *testing.T) {
	t.Parallel()
	const topic = "memory: {topic: news, subscribe_mode: true, capacity: 1}"
	p := runs.NewPartition(t)
	p.Claim.Partition.Attributes, p.Claim.Spec.BatchSize = map[string]string{"partition": "0"}, 1
	sink := runs.Sink(t, topic)
	if err := p.Write(sink, "nobody", "listens"); err != nil {
		t.Fatal(err)
	}

	staying, leaving := p.Open(runs.Source(t, topic)), p.Open(runs.Source(t, topic))
	defer staying.Close()
	if err := p.Write(sink, "a"); err != nil {
		t.Fatal(err)
	}

	written := make(chan error, 1)
	go func() { written <- p.Write(sink, "b", "c", "d") }()
	if got, err := p.Read(leaving, 1, 0); err != nil || got[0] != "a" {
		t.Errorf("%q, %v", got, err)
	}

	_ = leaving.Close()
	if got, err := p.Read(staying, 4, 0); !slices.Equal(got, []string{"a", "b", "c", "d"}) {
		t.Errorf("%q, %v", got, err)
	}

	if err := <-written; err != nil {
		t.Error(err)
	}
}
