package httpbulk

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"
	"unsafe"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/lib/logging"
)

const (
	// A pass remembers this many of its newest records for the next one, and stores the first of them with its position.
	maxRemembered = 100_000
	maxStored     = 1000
	// restartPause limits how often a pass repeats its records for a page that always fails.
	restartPause = 12 * time.Hour
)

// pass is the stored state of one reading of a list with Since.
type pass struct {
	// From is what the pass asks for. It moves only when a pass has reached the end of the list.
	From mark `json:"from,omitzero"`
	// Newest is the greatest mark of its records so far.
	Newest mark `json:"newest,omitzero"`
	// Began is the API's time before it answered the first request, in seconds since 1970. It is 0 until then.
	Began int64 `json:"began,omitempty"`
	// Query identifies the request of the pass. An offset or a page number means other records in another one.
	Query uint32 `json:"query,omitempty"`
	// Restarted is the node's time when the pass began again because its cursor was refused.
	Restarted int64 `json:"restarted,omitempty"`
	// Sent has checksums of the newest records of the pass before, until this one begins.
	Sent string `json:"sent,omitempty"`
}

// begin notes the first answer. Without a header Date the node's clock serves, which can only hold the mark back.
func (p *pass) begin(header http.Header, requestedAt time.Time, query uint32) {
	if date, err := http.ParseTime(header.Get("Date")); err == nil {
		requestedAt = date.Add(-time.Since(requestedAt))
	}

	p.Began, p.Query, p.Sent = max(requestedAt.Unix(), 1), query, ""
}

// querySum returns pass.Query. It is short, since the request may have a secret.
func (s *source) querySum(from mark) uint32 {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q%q%q", s.read.Path, s.read.Body, s.sinceText(from)))
	return binary.BigEndian.Uint32(sum[:])
}

func (p *pass) mayRestart() bool { return time.Since(time.Unix(p.Restarted, 0)).Abs() > restartPause }

// changeTracker follows the records of a reader's passes. Passes overlap, so it also finds the records that come again unchanged.
type changeTracker struct {
	markCodec
	log *slog.Logger

	sent   map[uint64]int // counts the checksums of the pass before
	stored string         // pass.Sent of these
	recent []sighting     // of this pass
}

type sighting struct {
	value int64
	sum   uint64
}

func newChangeTracker(codec markCodec, stored pass, log *slog.Logger) *changeTracker {
	t := &changeTracker{markCodec: codec, log: log, sent: map[uint64]int{}, stored: stored.Sent}

	sums, _ := base64.StdEncoding.DecodeString(stored.Sent) // without them, records are only repeated
	for ; len(sums) >= 8; sums = sums[8:] {
		t.sent[binary.BigEndian.Uint64(sums)]++
	}

	return t
}

// track notes a record in its pass, and reports whether the pass before has delivered the same bytes.
func (t *changeTracker) track(p *pass, payload []byte) (isRepeat bool, err error) {
	found, err := t.read(gjson.Parse(unsafe.String(unsafe.SliceData(payload), len(payload)))) // #nosec G103 -- a mark keeps none of it

	// A value that can't be read doesn't move the mark. If it is the first, the setting is probably wrong.
	if err != nil && p.From.Form == "" && p.Newest.Form == "" {
		return false, err
	}

	if found.isAfter(p.Newest) {
		p.Newest = found
	}

	if len(t.recent) == 2*maxRemembered {
		t.keepNewest()
	}

	sum := checksum(0, payload)
	t.recent = append(t.recent, sighting{found.Value, sum})

	if isRepeat = t.sent[sum] > 0; isRepeat {
		t.sent[sum]--
	}

	return isRepeat, nil
}

func (t *changeTracker) keepNewest() {
	slices.SortFunc(t.recent, func(a, b sighting) int { return cmp.Or(cmp.Compare(b.value, a.value), cmp.Compare(a.sum, b.sum)) })
	t.recent = t.recent[:min(len(t.recent), maxRemembered)]
}

// finish returns the pass after one that has reached the end of the list.
func (t *changeTracker) finish(done pass) pass {
	// A record may have changed after its page was read, and before a later page showed a newer time.
	newest := done.Newest
	if newest.Form != idForm {
		newest.Value = min(newest.Value, done.Began*1e6)
	}

	next := pass{From: done.From}
	if done.Began != 0 && newest.isAfter(next.From) {
		next.From = newest
	}

	if len(t.recent) > 0 && done.Newest.Form == "" && done.From.Form == "" {
		t.log.Warn("no record has the field of read.since, so the whole list will be read again; check its path", "field", t.field(), logging.Surprise)
	}

	// An empty answer may come from a replica that lags, so the next one may have the overlap again.
	if next.Sent = t.stored; len(t.recent) == 0 {
		return next
	}

	t.keepNewest()
	t.sent = make(map[uint64]int, len(t.recent))

	var sums []byte
	for i, record := range t.recent {
		if t.sent[record.sum]++; i < maxStored {
			sums = binary.BigEndian.AppendUint64(sums, record.sum)
		}
	}

	next.Sent = base64.StdEncoding.EncodeToString(sums)
	t.recent, t.stored = nil, next.Sent

	return next
}
