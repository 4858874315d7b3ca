package records

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// rig opens readers of one file. The tests of connectors/file read through the whole input.
type rig struct {
	testing.TB
	path   string
	cfg    fileconfig.Config
	spec   route.Spec
	bad    []connectors.BadRecord
	budget *message.Budget
}

func newRig(t testing.TB, cfg fileconfig.Config, text string) *rig {
	t.Helper()
	cfg.Path = filepath.Join(t.TempDir(), "in.dat")
	write(t, cfg.Path, text)

	return &rig{TB: t, path: cfg.Path, cfg: cfg, spec: route.Spec{BatchSize: 1000}, budget: message.NewBudget(64 << 20)}
}

func (r *rig) mustOpen(at message.Position) *Reader {
	r.Helper()
	input, err := NewInput(&r.cfg, connectors.Site{Spec: &r.spec})
	must(r, err)
	input.QuietPeriod = time.Millisecond

	position, err := ParsePosition(at)
	must(r, err)
	file, err := os.Open(r.path)
	must(r, err)

	claim := connectors.Claim{Spec: &r.spec, Budget: r.budget, Reject: func(_ context.Context, bad connectors.BadRecord) error {
		r.bad = append(r.bad, bad)
		return nil
	}}
	reader, err := input.NewReader(file, r.path, claim, position)
	must(r, err)
	r.Cleanup(func() { reader.Close() })

	return reader
}

func write(t testing.TB, path, text string) {
	t.Helper()
	must(t, os.WriteFile(path, []byte(text), 0o600))
}

func drain(t testing.TB, rd *Reader) (payloads []string, at message.Position, err error) {
	t.Helper()
	for {
		b, err := rd.Read(t.Context())
		if err != nil {
			return payloads, at, err
		}

		if b.Read != b.Len()+b.Dropped+b.Filtered || b.Read == 0 {
			t.Errorf("read %d, dropped %d, messages %d", b.Read, b.Dropped, b.Len())
		}

		for i := range b.Len() {
			payloads = append(payloads, string(b.Payload(i)))
		}

		if block := b.Lines(0, b.Len()); block != nil && string(block) != strings.Join(payloads[len(payloads)-b.Len():], "\n")+"\n" {
			t.Errorf("the framed block is not the payloads: %q", block)
		}

		at = b.End
		b.Release()
	}
}

func pack(t testing.TB, c compress.Codec, members ...string) []byte {
	t.Helper()
	p, err := compress.NewPacker(c)
	must(t, err)
	defer p.Close()

	var out bytes.Buffer
	for _, member := range members {
		must(t, errors.Join(p.Add(&out, []byte(member)), p.EndMember(&out)))
	}

	return out.Bytes()
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
