package raft

import (
	"net"
)

// A leader whose disk is bad cannot commit, and it cannot resign: the library's loop is
// blocked, or starts the next election. So a member with a bad disk stops sending. The
// others receive no heartbeats and no vote requests from it, and elect another leader.

// stepAsideReason returns an error while this member's disk is bad and the other voters
// can elect a leader without it.
func (e *Engine) stepAsideReason() error {
	err := e.disk.healthError()
	if err == nil || len(e.voters()) < 3 {
		return nil
	}

	return err
}

// yieldingConn is a connection on which this member sends requests as a leader or a
// candidate.
type yieldingConn struct {
	net.Conn
	engine *Engine
}

func (c *yieldingConn) Write(data []byte) (int, error) {
	if err := c.engine.stepAsideReason(); err != nil {
		return 0, err
	}

	return c.Conn.Write(data)
}

// abstainingConn is a connection on which this member answers requests. With a bad disk, it is silent
// during an election. A pre-vote needs no write, so it would promise a vote that it can't store. The
// candidate would then start a term before the others are ready, lose it, and wait longer for the next.
type abstainingConn struct {
	net.Conn
	engine *Engine
}

func (c *abstainingConn) Write(data []byte) (int, error) {
	if err := c.engine.stepAsideReason(); err != nil {
		if _, leader := c.engine.raft.Load().LeaderWithID(); leader == "" {
			return 0, err
		}
	}

	return c.Conn.Write(data)
}

// diskHealth logs when the disk fails and when it recovers.
type diskHealth struct{ bad bool }

func (h *diskHealth) logChange(engine *Engine) {
	err := engine.disk.healthError()
	if h.bad == (err != nil) {
		return
	}

	h.bad = err != nil
	if h.bad {
		engine.log.Warn("the coordinator's disk does not accept writes: this node cannot lead, and loses its partitions unless the disk recovers "+
			"(check the disk of the data directory, and its free space)", "data_dir", engine.options.DataDir, "error", err)
		return
	}

	engine.log.Info("the coordinator's disk has recovered", "data_dir", engine.options.DataDir)
}

// electionTuner adapts the election timeout to the speed of the disks. A vote waits for
// three writes at the candidate and three at the voter. With a fixed timeout, votes
// from slow disks would arrive too late.
type electionTuner struct {
	term        uint64
	failedTerms uint // terms without a leader since the last one; the other disks may be slower
}

const (
	// writesPerVote is how many consecutive writes an election may take, with a reserve
	// for earlier requests.
	writesPerVote = 8
	// maxTimeoutFactor limits the election timeout to a multiple of the configured one.
	maxTimeoutFactor = 16
)

func (t *electionTuner) adjustTimeout(engine *Engine, led bool) {
	library := engine.raft.Load()
	term := library.CurrentTerm()
	switch {
	case led:
		t.failedTerms = 0
	case term != t.term && t.term != 0:
		t.failedTerms++
	}

	t.term = term
	base := engine.options.ElectionTimeout
	timeout := max(base, writesPerVote*engine.disk.writeTime()) << min(t.failedTerms, 4)
	timeout = min(timeout, maxTimeoutFactor*base).Truncate(base)

	conf := library.ReloadableConfig()
	if conf.ElectionTimeout == timeout {
		return
	}

	conf.ElectionTimeout = timeout
	if err := library.ReloadConfig(conf); err != nil {
		engine.log.Warn("cannot change the election timeout", "error", err)
	}
}
