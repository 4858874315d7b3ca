//go:build servers

package histories

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

// The controls of a history. The syncs don't run until a control starts them, and each history ends with a drain.
const (
	start  = "-- start" // start or thaw the syncs
	await  = "-- await" // start them, and wait until the targets are equal
	drain  = "-- drain" // stop them, run them with --drain, and compare
	pause  = "-- pause" // give them a moment, so that the next step meets them at work
	freeze = "-- freeze"
	stop   = "-- stop"
	kill   = "-- kill"
	// leaveIdentities, as the first step, gives the syncs --set-replica-identity. Without it, each
	// PostgreSQL table gets REPLICA IDENTITY FULL in the transaction that leaves it without a key.
	leaveIdentities = "-- set-replica-identity"
	// withRules, as the first step, gives the syncs filters and masks.
	withRules = "-- rules"
	// withExclusions, as the first step, drains the syncs with --exclude-columns. No later start repeats that flag.
	withExclusions = "-- exclusions"
	drainRoute     = "-- drain route"
	startRoute     = "-- start route"
)

const (
	pauseLength   = 40 * time.Millisecond
	stallPatience = 4 * time.Second
	// lockPatience is how long a statement waits for the locks of a frozen sync, which is then thawed.
	// TestPostgresFrozenCopyBlocksAMigrationUntilItWakes pins that wait.
	lockPatience = 500 * time.Millisecond
)

const mixedState, stalled = "a reader saw a state that the source never had", "catches up only after a restart"

// failure is a wrong behavior of mqb. Any other error is one of the test.
type failure struct {
	// target is "" if the source is harmed.
	target            system
	kind, detail, log string
}

func (f *failure) Error() string { return fmt.Sprintf("%s: %s", cmp.Or(f.target, "source"), f.kind) }

// stage has what a worker needs to play histories.
type stage struct {
	number       int
	program, dir string
	source       *database
	targets      []*database
	hasRoute     bool
	// patience limits each wait for mqb.
	patience time.Duration
	// ignoresStalls soon drains a sync that doesn't catch up, and continues.
	ignoresStalls bool
}

// follower is a sync with the reader of its target.
type follower struct {
	process
	reader
	judge
	latest view
	// violation describes the first view that was no state of the source.
	violation string
}

// player plays one history. After an error, it ignores all steps.
type player struct {
	stage
	writer    writer
	followers []*follower
	route     *capture
	// steps are those that the source has accepted.
	steps          []string
	refused, views int
	err            error
}

// play runs a script, which calls do for each step.
func (s stage) play(script func(*player)) *player {
	p := &player{stage: s, writer: writer{database: s.source}}
	p.err = errors.Join(os.RemoveAll(s.dir), os.Mkdir(s.dir, 0o700), s.source.clear(), p.writer.prepare())

	ctx, cancel := context.WithCancel(context.Background())
	var readers sync.WaitGroup

	for _, target := range s.targets {
		p.err = errors.Join(p.err, target.clear())
		next := &follower{process: s.syncInto(target, string(target.system)), reader: reader{target: target}, judge: judge{altersApart: target.isMySQL()}}
		p.followers = append(p.followers, next)
		readers.Go(func() { next.poll(ctx) })
	}

	script(p)
	if p.err == nil {
		p.err = p.finish()
	}

	_ = p.each(func(f *follower) error { return f.end(syscall.SIGKILL, s.patience) })
	if p.route != nil {
		_ = p.route.end(syscall.SIGKILL, s.patience)
	}

	cancel()
	readers.Wait()
	_ = s.source.exec("ROLLBACK")

	return p
}

func (s stage) syncInto(target *database, name string) process {
	return process{
		target: target.system, program: s.program, logPath: filepath.Join(s.dir, name+".log"),
		args: []string{"sync", s.source.url, target.url, "--name", fmt.Sprint(name, "_", s.number), "--connections", "2", "--verbose"},
	}
}

func replay(steps []string) func(*player) {
	return func(p *player) {
		for _, step := range steps {
			p.do(step)
		}
	}
}

// do plays a step, and reports whether it had an effect.
func (p *player) do(step string) bool {
	if p.err != nil {
		return false
	}

	act := p.write
	if startsWith(step, "--") {
		act = p.control
	}

	if p.err = p.each(p.inspect); p.err != nil {
		return false
	}

	err := errRefused
	if !p.writer.hasRules || !p.writer.breaksRules(step) && step != drainRoute && step != startRoute {
		err = act(step)
	}

	if errors.Is(err, errRefused) {
		p.refused++
		return false
	}

	p.steps, p.err = append(p.steps, step), err
	return err == nil
}

func (p *player) write(statement string) error {
	done := make(chan error)
	go func() { done <- p.writer.write(statement) }()

	select {
	case err := <-done:
		return err
	case <-time.After(lockPatience):
		p.signal(syscall.SIGCONT)
	}

	select {
	case err := <-done:
		return err
	case <-time.After(p.patience):
	}

	blocked := &failure{kind: "mqb blocks a statement", detail: statement}
	for _, follower := range p.followers {
		blocked.log += follower.log() + "\n"
	}

	p.signal(syscall.SIGKILL)
	if p.route != nil {
		p.route.signal(syscall.SIGKILL)
	}

	<-done
	return blocked
}

func (p *player) control(step string) error {
	// mqb may have to wait for the open transaction, as TestPostgresNewTableThatIsBeingLoadedWaitsAlone pins.
	if p.writer.pending != nil && startsWith(step, await, drain, stop) {
		return errRefused
	}

	switch step {
	case start:
		p.signal(syscall.SIGCONT)
		return p.each(func(f *follower) error { return f.start() })
	case await:
		return cmp.Or(p.control(start), p.each(p.await))
	case drain:
		return p.drain()
	case pause:
		<-time.After(pauseLength)
	case freeze:
		p.signal(syscall.SIGSTOP)
	case stop:
		return p.end(syscall.SIGTERM)
	case kill:
		return p.end(syscall.SIGKILL)
	case leaveIdentities:
		p.writer.leavesIdentities = true
		for _, follower := range p.followers {
			follower.args = append(follower.args, "--set-replica-identity")
		}
	case withRules:
		return p.addRules()
	case withExclusions:
		return p.addExclusions()
	case drainRoute, startRoute:
		return p.controlRoute(step)
	default:
		return fmt.Errorf("unknown control %q", step)
	}

	return nil
}

func (p *player) each(act func(*follower) error) error {
	for _, follower := range p.followers {
		if err := act(follower); err != nil {
			return err
		}
	}

	return nil
}

func (p *player) signal(signal syscall.Signal) {
	for _, follower := range p.followers {
		follower.signal(signal)
	}
}

func (p *player) end(signal syscall.Signal) error {
	if signal != syscall.SIGKILL {
		p.signal(syscall.SIGCONT) // one may wait for the locks of another
	}

	return p.each(func(f *follower) error { return f.end(signal, p.patience) })
}

// inspect judges the new views. A violation is reported by the next drain, since lasting damage is the better report.
func (p *player) inspect(f *follower) error {
	for _, f.latest = range f.take() {
		p.views++
		if f.violation == "" {
			f.violation = f.check(f.latest, p.writer.states)
		}
	}

	if f.hasEnded() {
		return f.stopped()
	}

	return nil
}

func (p *player) await(f *follower) error {
	difference, patience := "", p.patience
	if p.ignoresStalls {
		patience = stallPatience
	}

	for deadline := time.Now().Add(patience); f.violation == "" && time.Now().Before(deadline); <-time.After(minReadPause) {
		if err := p.inspect(f); err != nil {
			return err
		}

		if difference = p.writer.latest().compare(f.latest); difference == "" {
			return nil
		}
	}

	if p.ignoresStalls {
		return cmp.Or(p.drain(), p.control(start))
	}

	stall := f.fail(stalled, difference)
	return cmp.Or(p.drain(), stall)
}

func (p *player) drain(flags ...string) error {
	if err := cmp.Or(p.end(syscall.SIGTERM), p.each(func(f *follower) error { return f.start(append(flags, "--drain")...) })); err != nil {
		return err
	}

	return p.each(func(f *follower) error {
		if code, err := f.wait(p.patience); code != 0 {
			return cmp.Or(err, f.stopped())
		}

		// A session of a killed run can hold its locks for a moment.
		seen, _, err := f.look()
		for deadline := time.Now().Add(p.patience); err != nil && time.Now().Before(deadline); <-time.After(maxReadPause) {
			seen, _, err = f.look()
		}

		if err := cmp.Or(err, p.inspect(f)); err != nil {
			return err
		}

		if p.writer.hasRules {
			if err := f.findLeak(seen); err != nil {
				return err
			}
		}

		if difference := p.writer.latest().compare(seen); difference != "" {
			return f.fail("rows differ after exit 0", difference)
		}

		if f.violation != "" {
			return f.fail(mixedState, f.violation)
		}

		return nil
	})
}

func (p *player) finish() error {
	if p.writer.pending != nil {
		p.do("COMMIT")
	}

	if err := cmp.Or(p.err, p.each(p.inspect)); err != nil {
		return err
	}

	if err := p.drain(); err != nil || p.route == nil {
		return err
	}

	return p.controlRoute(drainRoute)
}
