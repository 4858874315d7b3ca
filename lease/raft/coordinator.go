package raft

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v6"
	hraft "github.com/hashicorp/raft"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/kv"
)

// Get reads the key from this member's copy, after that copy has received all earlier
// writes.
func (e *Engine) Get(ctx context.Context, key string) (*lease.KV, int64, error) {
	if err := e.catchUp(ctx); err != nil {
		return nil, 0, fmt.Errorf("raft: get %s: %w", key, err)
	}

	kv, rev := e.store.Get(key)
	return kv, rev, nil
}

// List is like Get for all keys with a prefix.
func (e *Engine) List(ctx context.Context, prefix string) ([]lease.KV, int64, error) {
	if err := e.catchUp(ctx); err != nil {
		return nil, 0, fmt.Errorf("raft: list %s: %w", prefix, err)
	}

	kvs, rev := e.store.List(prefix)
	return kvs, rev, nil
}

// Txn proposes the transaction once. If the outcome is unknown it does not retry, so a
// transaction is never applied twice.
func (e *Engine) Txn(ctx context.Context, compares []lease.Compare, ops []lease.Op) (lease.Result, error) {
	if err := kv.Check(compares, ops); err != nil {
		return lease.Result{}, err
	}

	outcome, err := e.runCommand(ctx, kv.Command{Kind: kv.KindTxn, Compares: compares, Ops: ops}, false)
	if err != nil {
		return lease.Result{}, fmt.Errorf("raft: txn: %w", err)
	}

	return outcome.Result, nil
}

// Grant may create a second lease that nobody uses when a reply was lost; it ends by
// its TTL.
func (e *Engine) Grant(ctx context.Context, ttl time.Duration) (lease.LeaseID, error) {
	if ttl <= 0 {
		return 0, fmt.Errorf("raft: lease of %v", ttl)
	}

	outcome, err := e.runCommand(ctx, kv.Command{Kind: kv.KindGrant, TTL: ttl}, true)
	if err != nil {
		return 0, fmt.Errorf("raft: grant: %w", err)
	}

	return outcome.Lease, nil
}

func (e *Engine) KeepAlive(ctx context.Context, id lease.LeaseID) (time.Duration, error) {
	data, err := e.callLeader(ctx, verbKeepAlive, binary.AppendVarint(nil, int64(id)), true)
	if err != nil {
		return 0, fmt.Errorf("raft: keepalive of %d: %w", id, err)
	}

	ttl, size := binary.Varint(data)
	if size <= 0 {
		return 0, errors.New("raft: malformed answer to a keepalive")
	}

	return time.Duration(ttl), nil
}

func (e *Engine) Revoke(ctx context.Context, id lease.LeaseID) error {
	if _, err := e.runCommand(ctx, kv.Command{Kind: kv.KindRevoke, Lease: id}, true); err != nil {
		return fmt.Errorf("raft: revoke %d: %w", id, err)
	}

	return nil
}

// Watch follows this member's own copy, so it continues when the leader changes. A
// member that is cut off receives no events until it is connected again.
func (e *Engine) Watch(ctx context.Context, prefix string, from int64) <-chan lease.WatchResponse {
	return e.store.Watch(ctx, prefix, from)
}

func (e *Engine) runCommand(ctx context.Context, command kv.Command, canRepeat bool) (kv.Outcome, error) {
	data, err := e.callLeader(ctx, verbPropose, command.AppendBinary(nil), canRepeat)
	if err != nil {
		return kv.Outcome{}, err
	}

	return decodeOutcome(data)
}

func encodeOutcome(outcome kv.Outcome) reply {
	switch {
	case errors.Is(outcome.Err, lease.ErrLeaseNotFound):
		return reply{status: statusLeaseNotFound}
	case outcome.Err != nil:
		return refusedReply(outcome.Err)
	}

	data := []byte{0}
	if outcome.Result.Succeeded {
		data[0] = 1
	}

	data = binary.AppendVarint(data, outcome.Result.Revision)
	return reply{body: binary.AppendVarint(data, int64(outcome.Lease))}
}

func decodeOutcome(data []byte) (outcome kv.Outcome, err error) {
	if len(data) > 0 {
		outcome.Result.Succeeded = data[0] == 1
		rev, size := binary.Varint(data[1:])
		if size > 0 {
			outcome.Result.Revision = rev
			if id, idSize := binary.Varint(data[1+size:]); idSize > 0 {
				outcome.Lease = lease.LeaseID(id)
				return outcome, nil
			}
		}
	}

	return outcome, errors.New("raft: malformed outcome")
}

// catchUp waits until this member's copy has all writes that were acknowledged before
// the call.
func (e *Engine) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	data, err := e.callLeader(ctx, verbReadIndex, nil, true)
	if err != nil {
		return err
	}

	if len(data) != 8 {
		return errors.New("malformed read index")
	}

	index := binary.BigEndian.Uint64(data)
	for {
		applied, changed := e.fsm.lastApplied()
		if applied >= index {
			return nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			why := ctx.Err()
			if err := e.disk.healthError(); err != nil {
				why = fmt.Errorf("%w: %w", err, why)
			}

			return fmt.Errorf("%w: node %s does not receive the coordinator's changes: %w", lease.ErrUnavailable, e.options.Node, why)
		case <-e.ctx.Done():
			return lease.ErrClosed
		}
	}
}

// callLeader sends a request to the current leader and retries until ctx ends. If the
// outcome of a try is unknown, it retries only if canRepeat is true.
func (e *Engine) callLeader(ctx context.Context, verb verb, body []byte, canRepeat bool) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	pause := backoff.NewExponentialBackOff()
	pause.InitialInterval, pause.MaxInterval = 5*time.Millisecond, 100*time.Millisecond
	why := errNoLeader
	explained := make(chan error, 1)
	var explaining *time.Timer
	for {
		if e.ctx.Err() != nil {
			return nil, lease.ErrClosed
		}

		if ctx.Err() != nil {
			select {
			case reason := <-explained:
				if errors.Is(why, errNoLeader) {
					why = reason
				}
			default:
			}

			return nil, fmt.Errorf("%w: %w: %w", lease.ErrUnavailable, ctx.Err(), why)
		}

		id, at, changed := e.currentLeader()
		if id != "" {
			reply, err := e.callLeaderOnce(ctx, id, at, verb, body)
			if err == nil {
				switch reply.status {
				case statusOK:
					return reply.body, nil
				case statusLeaseNotFound:
					return nil, lease.ErrLeaseNotFound
				case statusRefused:
					return nil, &refusedError{reason: string(reply.body)}
				case statusNotLeader:
					err = errNotLeader
				default:
					err = errUnknown
				}
			}

			if errors.Is(err, errUnknown) && !canRepeat {
				if e.ctx.Err() != nil {
					return nil, lease.ErrClosed
				}

				return nil, fmt.Errorf("%w: %w", lease.ErrUnavailable, err)
			}

			why = err
		} else {
			why = errNoLeader
			if explaining == nil {
				explaining = time.AfterFunc(explainDelay, func() {
					if reason := e.explainNoLeader(ctx); ctx.Err() == nil {
						explained <- reason
					}
				})
				defer explaining.Stop()
			}
		}

		timer := time.NewTimer(pause.NextBackOff())
		select {
		case <-changed:
			pause.Reset() // a new leader is ready after one write
		case <-timer.C:
		case <-ctx.Done():
		case <-e.ctx.Done():
		}

		timer.Stop()
	}
}

// callLeaderOnce sends a request to one leader. It stops waiting when another member
// becomes the leader, because the first one may be frozen.
func (e *Engine) callLeaderOnce(ctx context.Context, id hraft.ServerID, at hraft.ServerAddress, verb verb, body []byte) (reply, error) {
	if string(id) == e.options.Node {
		return e.handleRequest(ctx, verb, body), nil
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	answered := make(chan struct{})
	defer close(answered)
	go func() {
		for {
			now, _, changed := e.currentLeader()
			if now != "" && now != id {
				cancel(errNotLeader)
				return
			}

			select {
			case <-changed:
			case <-answered:
				return
			case <-e.ctx.Done():
				cancel(lease.ErrClosed)
				return
			}
		}
	}()
	return e.peers.callMember(ctx, string(at), verb, body)
}

func refusedReply(err error) reply { return reply{status: statusRefused, body: []byte(err.Error())} }

// handleRequest executes one request on this member.
func (e *Engine) handleRequest(ctx context.Context, verb verb, body []byte) reply {
	switch verb {
	case verbPropose:
		outcome, err := e.propose(ctx, body)
		switch {
		case errors.Is(err, errNotLeader):
			return reply{status: statusNotLeader}
		case err != nil:
			return reply{status: statusUnknown}
		}

		return encodeOutcome(outcome)
	case verbKeepAlive:
		id, size := binary.Varint(body)
		if size <= 0 {
			return refusedReply(errors.New("malformed lease id"))
		}

		return e.renewLease(ctx, lease.LeaseID(id))
	case verbReadIndex:
		if _, err := e.confirmer.confirm(ctx); err != nil {
			return reply{status: statusNotLeader}
		}

		return reply{body: binary.BigEndian.AppendUint64(nil, e.lastCommand())}
	case verbDigest:
		return e.answerDigest(ctx, string(body))
	case verbTerm:
		if string(body) != e.options.Node || !e.admitted.Load() {
			return refusedReply(errors.New("the request is for another member"))
		}

		return reply{body: binary.BigEndian.AppendUint64(nil, e.raft.Load().CurrentTerm())}
	case verbEarlyVote:
		return e.answerEarlyVote(ctx, body)
	default:
		return e.handleMembership(ctx, verb, body)
	}
}

// lastCommand returns the index of the last committed command. The leader's own copy may lack it, although
// a follower has already shown it to a reader.
func (e *Engine) lastCommand() uint64 {
	applied, _ := e.fsm.lastApplied()
	for index := e.raft.Load().CommitIndex(); index > applied; index-- {
		var entry hraft.Log
		if err := e.logs.GetLog(index, &entry); err != nil {
			break // a snapshot has replaced it, so it is applied
		}

		if entry.Type == hraft.LogCommand {
			return index
		}
	}

	applied, _ = e.fsm.lastApplied()
	return applied
}

// propose appends a command to the log and waits until this member has applied it.
// After errNotLeader the command is not in the log and never will be. Concurrent
// proposals share one write to disk.
func (e *Engine) propose(ctx context.Context, command []byte) (kv.Outcome, error) {
	enqueue := callTimeout
	if deadline, ok := ctx.Deadline(); ok {
		enqueue = max(time.Until(deadline), time.Millisecond)
	}

	library := e.raft.Load()
	if library.State() != hraft.Leader {
		return kv.Outcome{}, errNotLeader
	}

	future, err := awaitFuture(ctx, e, func() hraft.ApplyFuture { return library.Apply(command, enqueue) })
	switch {
	case err == nil:
		return future.Response().(kv.Outcome), nil
	case isNeverInLog(err):
		return kv.Outcome{}, errNotLeader
	}

	return kv.Outcome{}, fmt.Errorf("%w: %w", errUnknown, err)
}

// isNeverInLog reports whether err proves that the entry is not in the log and never
// will be. The caller may then ask another member.
func isNeverInLog(err error) bool {
	return errors.Is(err, errNotLeader) || errors.Is(err, hraft.ErrNotLeader) ||
		errors.Is(err, hraft.ErrLeadershipTransferInProgress) || errors.Is(err, hraft.ErrEnqueueTimeout)
}

// awaitFuture sends a request to the library and waits for the answer or for ctx. It
// returns errNotLeader without a request if Close has begun.
//
// Close waits for these answers before it stops the library. The library never answers
// for a committed entry that is not applied when it stops. Most answers come soon,
// because a leader commits or steps down. A leader whose followers answer but cannot
// store does neither, so Close limits the wait.
func awaitFuture[F hraft.Future](ctx context.Context, engine *Engine, ask func() F) (F, error) {
	var answered F
	done := make(chan error, 1)
	engine.closeMu.Lock()
	if engine.isClosing {
		engine.closeMu.Unlock()
		return answered, errNotLeader
	}

	engine.pendingFutures.Go(func() {
		answer := ask()
		err := answer.Error()
		answered = answer
		done <- err
	})
	engine.closeMu.Unlock()
	select {
	case err := <-done:
		return answered, err
	case <-ctx.Done():
		var none F
		return none, ctx.Err()
	}
}

// reconfigure changes the members and waits until the change is applied. If Close
// begins first, it returns errNotLeader, and the change may still be applied.
func (e *Engine) reconfigure(change func() hraft.IndexFuture) error {
	_, err := awaitFuture(e.ctx, e, change)
	if err != nil && e.ctx.Err() != nil {
		return errNotLeader
	}

	return err
}

// renewLease answers a keepalive. It first confirms that this member still led after
// the request had arrived.
func (e *Engine) renewLease(ctx context.Context, id lease.LeaseID) reply {
	term, err := e.confirmer.confirm(ctx)
	if err != nil {
		return reply{status: statusNotLeader}
	}

	ttl, err := e.lessor.renew(term, id)
	switch {
	case err == nil:
		return reply{body: binary.AppendVarint(nil, int64(ttl))}
	case errors.Is(err, lease.ErrLeaseNotFound):
		return reply{status: statusLeaseNotFound}
	}

	return reply{status: statusNotLeader} // or the lease is expiring: the caller retries
}

// expireLease proposes to end a lease. It returns true if the proposal can never be
// applied.
func (e *Engine) expireLease(id lease.LeaseID) (surelyNot bool) {
	command := kv.Command{Kind: kv.KindRevoke, Lease: id}
	ctx, cancel := context.WithTimeout(e.ctx, callTimeout)
	defer cancel()
	_, err := e.propose(ctx, command.AppendBinary(nil))
	return errors.Is(err, errNotLeader)
}

// proveLeadership asks a majority of the voters for their terms and returns this
// member's term. If the whole majority is still in that term, no other leader existed
// when they answered: a later vote would have raised one of the terms.
//
// The library's VerifyLeader is not enough, because it counts answers to earlier
// heartbeats. Such an answer may wait in the socket of a leader that was frozen while
// another member took over.
func (e *Engine) proveLeadership() (uint64, error) {
	library := e.raft.Load()
	term := library.CurrentTerm()
	if term == 0 || e.readyTerm.Load() != term {
		return 0, errNotLeader
	}

	agreed := e.askMajority(verbTerm,
		func(voter hraft.ServerID) []byte { return []byte(voter) },
		func(answer []byte) bool { return len(answer) == 8 && binary.BigEndian.Uint64(answer) == term })
	if !agreed || library.State() != hraft.Leader || library.CurrentTerm() != term {
		return 0, errNotLeader
	}

	return term, nil
}

// askMajority sends a question to the other voters. It reports whether a majority agrees, including this member.
func (e *Engine) askMajority(verb verb, question func(hraft.ServerID) []byte, agrees func(answer []byte) bool) bool {
	ctx, cancel := context.WithTimeout(e.ctx, e.options.HeartbeatTimeout)
	defer cancel()
	voters := e.voters()
	agreed, asked := 0, 0
	answers := make(chan bool, len(voters))
	for _, server := range voters {
		if string(server.ID) == e.options.Node {
			agreed++
			continue
		}

		asked++
		go func() {
			at, _ := e.ServerAddr(server.ID)
			reply, err := e.peers.callMember(ctx, string(at), verb, question(server.ID))
			answers <- err == nil && reply.status == statusOK && agrees(reply.body)
		}()
	}

	for quorum := len(voters)/2 + 1; agreed < quorum; asked-- {
		if asked == 0 {
			return false
		}

		if <-answers {
			agreed++
		}
	}

	return true
}

// prepareLeadership applies all earlier entries and starts the lease timers when this
// member becomes the leader.
func (e *Engine) prepareLeadership() {
	library := e.raft.Load()
	check := time.NewTicker(lessorTick) // the channel keeps only the last change
	defer check.Stop()
	for {
		if library.State() == hraft.Leader {
			term := library.CurrentTerm()
			if e.readyTerm.Load() != term {
				e.readyTerm.Store(0)
				e.lessor.stop()
				_, err := awaitFuture(e.ctx, e, func() hraft.Future { return library.Barrier(callTimeout) })
				if err == nil && library.CurrentTerm() == term {
					e.lessor.start(term)
					e.readyTerm.Store(term)
					wait.Wake(e.maintenance)
				}
			}
		} else if e.readyTerm.Swap(0) != 0 {
			e.lessor.stop()
			wait.Wake(e.leaderDoubt)
		}

		select {
		case <-library.LeaderCh():
		case <-check.C:
			e.lessor.tick()
		case <-e.ctx.Done():
			return
		}
	}
}
