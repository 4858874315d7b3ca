package redis

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/internal/failure/panics"
)

// The library's own Sentinel client needs ROLE on the primary, and SUBSCRIBE on the Sentinels. Restricted
// users have neither right, so this file polls.
const (
	// pollInterval bounds how long writes still go to a former primary, which discards them later.
	pollInterval = 250 * time.Millisecond
	// sentinelTimeout is short, because another Sentinel can answer instead.
	sentinelTimeout = 3 * time.Second
)

// SentinelError is an error of a Sentinel, and not of the primary.
type SentinelError struct {
	Address string
	Err     error
}

func (e *SentinelError) Error() string { return "ask Sentinel " + e.Address + ": " + e.Err.Error() }

func (e *SentinelError) Unwrap() error { return e.Err }

// connectThroughSentinels connects to the primary that the first answering Sentinel names. If that fails,
// the next attempt begins with another Sentinel, since this one may have missed a failover.
func (l *Link) connectThroughSentinels() (*Session, error) {
	var failure error
	for _, address := range l.addresses() {
		sentinel, primary, err := l.askSentinel(address)
		if err != nil {
			if failure == nil || errors.As(failure, new(*net.OpError)) { // an answer says more than a stopped Sentinel
				failure = err
			}

			l.postpone(address)

			continue
		}

		session, err := l.openPrimary(primary)
		if err != nil {
			sentinel.Close()
			l.postpone(address)

			return nil, fmt.Errorf("primary %s of %s: %w", primary, l.options.Sentinel.MasterSet, err)
		}

		l.workers.Go(func() { l.watchPrimary(session, sentinel, primary) })

		return session, nil
	}

	return nil, failure
}

func (l *Link) openPrimary(address string) (*Session, error) {
	primary, err := l.openServer(l.options, address, l.timeout)
	if err != nil {
		return nil, err
	}

	if primary.role != "" && primary.role != "master" {
		primary.Close()
		return nil, ErrReplaced
	}

	session := l.newSession(primary.Client)
	session.FailsOver = true

	return session, nil
}

// askSentinel returns a client of a Sentinel, and the address of the primary. The caller closes the client.
func (l *Link) askSentinel(address string) (_ *server, primary string, err error) {
	options := l.options
	options.Username, options.Password, options.SelectDB = options.Sentinel.Username, options.Sentinel.Password, 0
	options.ReadBufferEachConn, options.WriteBufferEachConn, options.PipelineMultiplex = 4<<10, 4<<10, -1

	sentinel, err := l.openServer(options, address, sentinelTimeout)
	if err != nil {
		return nil, "", &SentinelError{address, err}
	}

	if primary, err = l.findPrimary(sentinel); err != nil {
		sentinel.Close()
		return nil, "", &SentinelError{address, err}
	}

	l.learnSentinels(sentinel, address)

	return sentinel, primary, nil
}

func (l *Link) findPrimary(sentinel *server) (string, error) {
	if sentinel.mode != "" && sentinel.mode != "sentinel" {
		return "", fmt.Errorf("it is a %s server (with master_set, the URL names the Sentinels)", sentinel.mode)
	}

	ctx, cancel := context.WithTimeout(l.life, sentinelTimeout)
	defer cancel()

	name := l.options.Sentinel.MasterSet
	address, err := sentinel.Do(ctx, sentinel.B().SentinelGetMasterAddrByName().Master(name).Build()).AsStrSlice()
	if err != nil && !rueidis.IsRedisNil(err) {
		return "", err
	}

	if len(address) != 2 {
		return "", fmt.Errorf("it knows no master_set %q%s", name, l.suggestSets(sentinel))
	}

	return net.JoinHostPort(address[0], address[1]), nil
}

// watchPrimary ends the session when a Sentinel names another primary. The former one may accept writes
// for many more seconds. Without any Sentinel, the session continues.
func (l *Link) watchPrimary(session *Session, sentinel *server, primary string) {
	defer panics.Recover(session.end)

	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()

	for session.life.Err() == nil {
		select {
		case <-session.life.Done():
			continue
		case <-ticker.C:
		}

		var named string
		var err error
		if sentinel == nil {
			l.postpone(l.addresses()[0])
			sentinel, named, err = l.askSentinel(l.addresses()[0])
		} else if named, err = l.findPrimary(sentinel); err != nil {
			sentinel.Close()
			sentinel = nil
		}

		if err == nil && named != primary {
			session.end(ErrReplaced)
		}
	}

	if sentinel != nil {
		sentinel.Close()
	}
}

// learnSentinels notes a Sentinel and its peers, if the user may list them.
func (l *Link) learnSentinels(sentinel *server, address string) {
	peers := []string{address}
	for _, peer := range l.listEntries(sentinel, sentinel.B().SentinelSentinels().Master(l.options.Sentinel.MasterSet).Build()) {
		peers = append(peers, net.JoinHostPort(peer["ip"], peer["port"]))
	}

	l.learnPeers(peers)
}

func (l *Link) explainSentinel(sentinel *server, address string) error {
	return fmt.Errorf("%s is a Sentinel, so master_set must name the primary%s", address, l.suggestSets(sentinel))
}

// suggestSets returns a hint with the names that a Sentinel monitors, or "".
func (l *Link) suggestSets(sentinel *server) string {
	var names []string
	for _, set := range l.listEntries(sentinel, sentinel.B().Arbitrary("SENTINEL", "MASTERS").Build()) {
		names = append(names, set["name"])
	}

	if names == nil {
		return ""
	}

	slices.Sort(names)

	return " (it monitors " + strings.Join(names, ", ") + ")"
}

// listEntries returns the entries of a list that we can do without, so it ignores errors.
func (l *Link) listEntries(sentinel *server, command rueidis.Completed) (entries []map[string]string) {
	ctx, cancel := context.WithTimeout(l.life, sentinelTimeout)
	defer cancel()

	answers, _ := sentinel.Do(ctx, command).ToArray()
	for _, answer := range answers {
		if fields, err := answer.AsStrMap(); err == nil {
			entries = append(entries, fields)
		}
	}

	return entries
}
