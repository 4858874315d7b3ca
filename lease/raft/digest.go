package raft

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/kv"
)

// Members compare their stores at a marker in the log, so a member that lags never seems to differ. A marker
// is a transaction that compares one key and writes nothing. Releases that don't know markers apply it as such.
const (
	// markerPrefix must change with the format of snapshots, since a digest is that of a snapshot. A member of
	// another release then gives no digest, instead of a different one.
	markerPrefix = "raft/digest/1/"
	// maxMarkedStates bounds the old states that a member keeps.
	maxMarkedStates = 8
)

// Digests returns a digest of each member's store, all taken at the same entry of the log. It is "" for a
// member that doesn't reach that entry before ctx ends, doesn't answer, or runs an older release.
func (e *Engine) Digests(ctx context.Context) (map[string]string, error) {
	marker := markerPrefix + rand.Text()
	if _, err := e.runCommand(ctx, kv.Command{Kind: kv.KindTxn, Compares: []lease.Compare{lease.Absent(marker)}}, false); err != nil {
		return nil, fmt.Errorf("raft: compare the members: %w", err)
	}

	digests := map[string]string{}
	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, server := range e.servers() {
		calls.Go(func() {
			var answer reply
			var err error
			if string(server.ID) == e.options.Node {
				answer = e.answerDigest(ctx, marker)
			} else {
				at, _ := e.ServerAddr(server.ID)
				answer, err = e.peers.callMember(ctx, string(at), verbDigest, []byte(marker))
			}

			mu.Lock()
			defer mu.Unlock()
			digests[string(server.ID)] = ""
			// After a change of addresses, another member may answer.
			if sum, ok := strings.CutPrefix(string(answer.body), string(server.ID)+" "); ok && err == nil && answer.status == statusOK {
				digests[string(server.ID)] = sum
			}
		})
	}

	calls.Wait()
	return digests, nil
}

// answerDigest answers with the member's name and the digest of its store at a marker.
func (e *Engine) answerDigest(ctx context.Context, marker string) reply {
	if err := e.catchUp(ctx); err != nil {
		return refusedReply(err)
	}

	state := e.fsm.marked.take(marker)
	if state == nil {
		return refusedReply(errors.New("this member has no state at the marker"))
	}

	sum := sha256.New()
	_, _ = state.WriteTo(sum) // a hash accepts each write
	return reply{body: []byte(e.options.Node + " " + hex.EncodeToString(sum.Sum(nil)))}
}

// markedStates has the store as it was at the last markers. Safe for concurrent use.
type markedStates struct {
	mu     sync.Mutex
	states []markedState
}

type markedState struct {
	marker string
	index  uint64
	state  *kv.Snapshot
}

// noteCommand is called after each command. It keeps the state at a marker, and drops those that nobody has asked for.
func (m *markedStates) noteCommand(index uint64, command *kv.Command, store *kv.Store) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if len(command.Ops) == 0 && len(command.Compares) == 1 && strings.HasPrefix(command.Compares[0].Key, markerPrefix) {
		m.states = append(m.states, markedState{marker: command.Compares[0].Key, index: index, state: store.Snapshot()})
	}

	for len(m.states) > maxMarkedStates || len(m.states) > 0 && index > m.states[0].index+snapshotEntries {
		m.states = slices.Delete(m.states, 0, 1)
	}
}

// take removes the state at a marker and returns it, or nil.
func (m *markedStates) take(marker string) *kv.Snapshot {
	m.mu.Lock()
	defer m.mu.Unlock()

	at := slices.IndexFunc(m.states, func(marked markedState) bool { return marked.marker == marker })
	if at < 0 {
		return nil
	}

	state := m.states[at].state
	m.states = slices.Delete(m.states, at, at+1)
	return state
}
