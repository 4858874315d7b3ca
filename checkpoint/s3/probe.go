package s3

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	api "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/mqbridge/mqb/checkpoint"
	dial "github.com/mqbridge/mqb/internal/dial/s3"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// UnsafeError says why a store is not safe for checkpoint records.
type UnsafeError struct {
	Store string // identity of the store
	Fault string // for example "ignores If-None-Match: …"
}

func (e *UnsafeError) Error() string {
	return fmt.Sprintf("%s is not safe for checkpoints: it %s (upgrade it, or use another store)", e.Store, e.Fault)
}

// Is makes errors.Is(err, checkpoint.ErrUnsafe) true.
func (e *UnsafeError) Is(target error) bool { return target == checkpoint.ErrUnsafe }

// probedStores remembers which stores passed the probe in this process. A store that
// failed is probed again, since it may have been upgraded.
var probedStores = struct {
	sync.Mutex
	stores map[probeKey]chan bool // holds one value while no probe runs: whether the store passed
}{stores: map[probeKey]chan bool{}}

type probeKey struct {
	store string
	use   storeUse
}

// storeUse says which conditions a store must honour.
type storeUse int

const (
	createOnly    storeUse = iota // If-None-Match
	createAndSwap                 // also If-Match
)

// ProbeCreate returns *UnsafeError unless the store of a URL honours If-None-Match. That is enough for objects
// that are never replaced.
func ProbeCreate(ctx context.Context, url string) error {
	s, err := openUnprobed(ctx, url)
	if err != nil {
		return err
	}
	defer s.client.Close()

	return s.probeOnce(ctx, createOnly)
}

func (s *Store) probeOnce(ctx context.Context, use storeUse) error {
	key := probeKey{s.Identity(), use}
	probedStores.Lock()
	result, ok := probedStores.stores[key]
	if !ok {
		result = make(chan bool, 1)
		result <- false
		probedStores.stores[key] = result
	}

	probedStores.Unlock()
	select {
	case passed := <-result:
		var err error
		if !passed {
			err = s.probeConditions(ctx, use)
		}

		result <- err == nil
		return err
	case <-ctx.Done():
		return fmt.Errorf("probe %s: %w", s.Identity(), context.Cause(ctx))
	}
}

const (
	// heldBytes is the size of the PUT that pauses half-way. It exceeds all buffers, so
	// that the store sees the request before it is complete.
	heldBytes = 256 << 10
	// wholeBytes is the size of the other PUTs. It is small, since a store may refuse a
	// PUT before it has read the body. Closing the connection with unread data could
	// destroy the reply.
	wholeBytes = 1 << 10
	// settleTime is how long a PUT pauses half-way before the other one is made. A
	// store that compares too early has done so by then.
	settleTime = 200 * time.Millisecond
	// lockTime is how long a PUT may take before the probe suspects a lock.
	lockTime = time.Second
	// probeTimeout bounds the probe.
	probeTimeout = 15 * time.Second
)

// probeConditions checks that the store honours the conditions that a use relies on.
//
// Sequential requests are not enough. A store may compare when a PUT begins and write
// when it ends, so that a delayed PUT overwrites a newer object. The probe therefore
// pauses one PUT half-way while another one completes. It takes about 250 ms and a
// dozen requests, and tests the conditions at once.
func (s *Store) probeConditions(ctx context.Context, use storeUse) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	name := s.prefix + ".mqb-probe/" + rand.Text()
	group, probing := panics.WithContext(ctx)
	group.Go(func() error { return (&conditionProbe{Store: s, object: name + "-create"}).probeCreate(probing) })
	if use == createAndSwap {
		group.Go(func() error { return (&conditionProbe{Store: s, object: name + "-swap"}).probeSwap(probing) })
	}

	return group.Wait()
}

// conditionProbe tests one condition with its own object.
type conditionProbe struct {
	*Store
	object string
}

// condition is a conditional header of a PUT; the zero value is none.
type condition struct{ header, value string }

func (c condition) String() string {
	if c.header == ifMatch {
		return c.header
	}

	return c.header + ": " + c.value
}

const (
	ifMatch     = "If-Match"
	ifNoneMatch = "If-None-Match"
)

func (t *conditionProbe) probeCreate(ctx context.Context) error {
	defer t.removeObject(ctx)
	absent := condition{ifNoneMatch, "*"}
	if err := t.racePuts(ctx, absent); err != nil {
		return err
	}

	return t.mustRefuse(ctx, absent, "over an existing object")
}

func (t *conditionProbe) probeSwap(ctx context.Context) error {
	defer t.removeObject(ctx)
	// There is no object yet, so no ETag matches.
	if err := t.mustRefuse(ctx, condition{ifMatch, `"00000000000000000000000000000000"`}, "although there was no object"); err != nil {
		return err
	}

	etag, err := t.putObject(ctx, condition{ifNoneMatch, "*"}, wholeBody('0'))
	if err != nil {
		return t.classifyFailure(condition{ifNoneMatch, "*"}, err)
	}

	if etag == "" {
		return t.unsafeError("returns no ETag for a written object")
	}

	unchanged := condition{ifMatch, etag}
	if err := t.racePuts(ctx, unchanged); err != nil {
		return err
	}

	return t.mustRefuse(ctx, unchanged, "with the ETag of an object that was replaced")
}

// racePuts makes two PUTs with the same condition: it sends half of the first, all of
// the second, then the rest of the first. Exactly one must succeed, and its content
// must be stored.
func (t *conditionProbe) racePuts(ctx context.Context, c condition) error {
	paused := newHeldBody('1')
	first := make(chan error, 1)
	go func() {
		defer panics.Recover(func(bug error) { first <- bug })

		_, err := t.putObject(ctx, c, probeBody{paused, paused.content, heldBytes})
		first <- err
	}()
	var early error
	var answered bool
	select {
	case <-paused.half:
		_ = wait.Sleep(ctx, settleTime)
	case early = <-first:
		answered = true
	}

	var second error
	overtaken := make(chan struct{})
	go func() {
		defer close(overtaken)
		defer panics.Recover(func(bug error) { second = bug })

		_, second = t.putObject(ctx, c, wholeBody('2'))
	}()

	t.awaitUnlessLocked(ctx, overtaken)
	close(paused.release)
	<-overtaken
	if !answered {
		early = <-first
	}

	switch {
	case early == nil && second == nil:
		// Either fault makes the store unsafe. Find out which one, for the message.
		if err := t.mustRefuse(ctx, c, "whose condition did not hold"); err != nil {
			return err
		}

		return t.unsafeError("races " + c.String() + ": a delayed PUT replaced an object that was written meanwhile")
	case early != nil && second != nil:
		return t.classifyFailure(c, second)
	}

	lost, winner := early, bytes.Repeat([]byte{'2'}, wholeBytes)
	if second != nil {
		lost, winner = second, bytes.Repeat([]byte{'1'}, heldBytes)
	}

	if !isRefusal(lost) {
		return fmt.Errorf("probe %s: %s: %w", t.Identity(), c, lost)
	}

	return t.mustHold(ctx, c, winner)
}

// awaitUnlessLocked waits until a PUT is answered, or is found to wait for the paused one. MinIO locks an object
// during its upload, which is safe. A store that is only slow must not pass for one that locks, so it has to
// write another object in far less time.
func (t *conditionProbe) awaitUnlessLocked(ctx context.Context, answered <-chan struct{}) {
	isAnswered := func(within time.Duration) bool {
		waiting, cancel := context.WithTimeout(ctx, within)
		defer cancel()
		return wait.For(waiting, answered) == nil
	}
	if isAnswered(lockTime) {
		return
	}

	other, began := &conditionProbe{Store: t.Store, object: t.object + "-other"}, time.Now()
	defer other.removeObject(ctx)
	if _, err := other.putObject(ctx, condition{ifNoneMatch, "*"}, wholeBody('4')); err != nil {
		<-answered
		return
	}

	isAnswered(lockTime + 2*time.Since(began))
}

// mustRefuse makes a PUT that the store has to refuse.
func (t *conditionProbe) mustRefuse(ctx context.Context, c condition, where string) error {
	_, err := t.putObject(ctx, c, wholeBody('3'))
	switch {
	case err == nil:
		return t.unsafeError("ignores " + c.String() + ": it accepted a PUT " + where)
	case !isRefusal(err):
		return t.classifyFailure(c, err)
	}

	return nil
}

// mustHold checks the content of the object. The replies alone prove nothing.
func (t *conditionProbe) mustHold(ctx context.Context, c condition, want []byte) error {
	out, err := t.client.API.GetObject(ctx, &api.GetObjectInput{Bucket: &t.client.Bucket, Key: &t.object})
	if err != nil {
		return fmt.Errorf("probe %s: read back: %w", t.Identity(), err)
	}
	defer out.Body.Close()
	body, err := io.ReadAll(io.LimitReader(out.Body, heldBytes+1))
	if err != nil {
		return fmt.Errorf("probe %s: read back: %w", t.Identity(), err)
	}

	if !bytes.Equal(body, want) {
		return t.unsafeError("reverts objects: a PUT that it refused because of " + c.String() + " still replaced the object")
	}

	return nil
}

func (t *conditionProbe) unsafeError(fault string) error {
	return &UnsafeError{Store: t.Identity(), Fault: fault}
}

// classifyFailure classifies the error of a PUT whose condition held, or that only the
// condition should have stopped.
func (t *conditionProbe) classifyFailure(c condition, err error) error {
	switch status := dial.Status(err); {
	case status == http.StatusNotImplemented || status == http.StatusBadRequest && dial.IsRefusal(err):
		return t.unsafeError(fmt.Sprintf("does not support %s: %s (%d)", c, dial.Code(err), status))
	case isRefusal(err):
		return t.unsafeError(fmt.Sprintf("refuses every PUT with %s: %s (%d)", c, dial.Code(err), dial.Status(err)))
	}

	return fmt.Errorf("probe %s: PUT with %s: %w", t.Identity(), c, err)
}

// isRefusal reports whether the store refused a request because of its condition.
func isRefusal(err error) bool {
	switch dial.Status(err) {
	case http.StatusPreconditionFailed, http.StatusConflict:
		return true
	case http.StatusNotFound:
		return dial.Code(err) == "NoSuchKey"
	}

	return false
}

// putObject streams an unsigned body. A signature would need the whole body first.
func (t *conditionProbe) putObject(ctx context.Context, c condition, body probeBody) (etag string, err error) {
	sum, err := t.client.SafeAlgorithm().Sum(bytes.NewReader(bytes.Repeat([]byte{body.content}, body.size)))
	if err != nil {
		return "", err
	}

	in := &api.PutObjectInput{
		Bucket: &t.client.Bucket, Key: &t.object, Body: body.reader, ContentLength: aws.Int64(int64(body.size)),
		ChecksumCRC32: sum.CRC32, ContentMD5: sum.MD5,
	}
	switch c.header {
	case ifNoneMatch:
		in.IfNoneMatch = &c.value
	case ifMatch:
		in.IfMatch = &c.value
	}

	out, err := t.client.API.PutObject(ctx, in, dial.NoRetry, func(o *api.Options) {
		o.APIOptions = append(o.APIOptions, v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware)
		// With "Expect: 100-continue" the client itself would hold the body back.
		o.ContinueHeaderThresholdBytes = -1
	})
	if err != nil {
		return "", err
	}

	return aws.ToString(out.ETag), nil
}

// removeObject deletes the object if the credentials allow it.
func (t *conditionProbe) removeObject(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeTimeout)
	defer cancel()
	_, _ = t.client.API.DeleteObject(ctx, &api.DeleteObjectInput{Bucket: &t.client.Bucket, Key: &t.object})
}

// removeTimeout bounds the removal of a probe's object.
const removeTimeout = 3 * time.Second

// probeBody repeats one byte.
type probeBody struct {
	reader  io.Reader
	content byte
	size    int
}

func wholeBody(b byte) probeBody {
	return probeBody{bytes.NewReader(bytes.Repeat([]byte{b}, wholeBytes)), b, wholeBytes}
}

// heldBody is a body that pauses half-way until release is closed.
type heldBody struct {
	content byte
	sent    int
	half    chan struct{} // closed when the first half was sent
	release chan struct{}
}

func newHeldBody(b byte) *heldBody {
	return &heldBody{content: b, half: make(chan struct{}), release: make(chan struct{})}
}

func (h *heldBody) Read(p []byte) (int, error) {
	end := heldBytes
	switch {
	case h.sent < heldBytes/2:
		end = heldBytes / 2
	case h.sent == heldBytes/2:
		close(h.half)
		<-h.release
	case h.sent == heldBytes:
		return 0, io.EOF
	}

	n := min(len(p), end-h.sent)
	for i := range p[:n] {
		p[i] = h.content
	}

	h.sent += n
	return n, nil
}
