package simulation

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/lease"
)

// The default timing of a lease.
const (
	leaseTTL = 3 * time.Second
	// proofTime is how long a keepalive or an agreement holds after it was sent.
	proofTime = leaseTTL * 4 / 5
)

// contact is what a process has heard from the coordinator and from its peers. The simulation notes it on the
// network, so that the oracles don't rely on the session and the monitor that they judge. process.mu guards it.
type contact struct {
	provenUntil time.Time
	// cutAt is when the process was cut off from the coordinator, and peers are the nodes at that time. It is zero
	// while the process is connected.
	cutAt       time.Time
	peers       []string
	agreedUntil map[string]time.Time // by peer
	runs        map[*reader]bool     // those that are open
}

func newContact() contact {
	return contact{agreedUntil: map[string]time.Time{}, runs: map[*reader]bool{}}
}

// noteProof notes the result of a grant or a keepalive.
func (p *process) noteProof(sent time.Time, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.provenUntil = sent.Add(proofTime)
	} else if errors.Is(err, lease.ErrLeaseNotFound) {
		p.provenUntil = time.Now()
	}
}

func (p *process) noteAgreement(peer string, asked time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.agreedUntil[peer] = asked.Add(proofTime)
}

func (p *process) noteCut(peers []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cutAt.IsZero() {
		p.cutAt, p.peers = time.Now(), peers
	}
}

func (p *process) noteCutEnded() (wasCut bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	wasCut, p.cutAt = !p.cutAt.IsZero(), time.Time{}

	return wasCut
}

func (p *process) noteRun(run *reader, isOpen bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.runs[run] = true; !isOpen {
		delete(p.runs, run)
	}
}

// openRuns returns the readers of the runs that have not ended.
func (p *process) openRuns() []*reader {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Keys(p.runs))
}

// unprovenFor returns how long ago the gate has closed. It is negative while the lease is proven.
func (p *process) unprovenFor() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.provenUntil)
}

// checkProven is called when an effect begins that no fence covers.
func (p *process) checkProven(what string) {
	if late := p.unprovenFor(); late > 0 {
		p.w.failf("%s %s, although its lease has been in doubt for %v", p.instance(), what, late)
	} else if late < 0 && !p.w.ledger.hasLease(p) {
		p.w.failf("%s %s through an open gate and has no lease", p.instance(), what)
	}
}

// checkNoSuccessor is called during such an effect, which must end before the lease can.
func (p *process) checkNoSuccessor(what string) {
	if late := p.unprovenFor(); late >= leaseTTL-proofTime {
		p.w.failf("%s %s %v after its gate has closed, and may overtake a successor", p.instance(), what, late)
	}
}

// checkProvenOrAgreed is called when a fenced run acts. It judges the agreements of a process that is cut off, since
// only then is it certain which peers it knows.
func (p *process) checkProvenOrAgreed(what string) {
	late := p.unprovenFor()
	if late <= 0 {
		return
	}

	if p.isOld || late > outage.Limit {
		p.w.failf("%s %s, although its lease has been in doubt for %v", p.instance(), what, late)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	for _, peer := range p.peers {
		if !p.cutAt.IsZero() && time.Since(p.cutAt) > proofTime && time.Now().After(p.agreedUntil[peer]) {
			p.w.failf("%s %s without its lease, and without the agreement of %s", p.instance(), what, peer)
		}
	}
}
