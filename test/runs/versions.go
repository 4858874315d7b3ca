package runs

import (
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// CheckVersions tests the versions of a source with consume: capture_all, whose table has one row.
// change makes changes, some of them in one transaction, and returns their number. It is called twice.
func (p *Partition) CheckVersions(source connectors.Source, change func() int) {
	p.Helper()
	reader := p.Open(source)
	versions, positions := p.readVersions(reader, 1)
	later, after := p.readVersions(reader, change())
	versions, positions = append(versions, later...), append(positions, after...)
	p.closeReader(reader)
	p.wantRising("the copied row and its changes", versions)

	for i, position := range positions[1 : len(positions)-1] {
		p.Claim.Record.Position = position
		reader := p.Open(source)
		if again, _ := p.readVersions(reader, len(later)-i-1); !slices.Equal(again, later[i+1:]) {
			p.Errorf("after change %d: versions %v, but %v at first", i+1, again, later[i+1:])
		}

		p.closeReader(reader)
	}

	// A copy that is repeated includes the changes, so its row must replace them.
	p.Claim.Record.Position = message.Position{}
	reader = p.Open(source)
	defer p.closeReader(reader)

	copied, _ := p.readVersions(reader, 1)
	newest, _ := p.readVersions(reader, change())
	p.wantRising("the last change, a second copy and its changes", slices.Concat(later[len(later)-1:], copied, newest))
}

// readVersions reads at least n messages. It returns their versions, and the position after each.
func (p *Partition) readVersions(reader connectors.Reader, n int) (versions []int64, positions []message.Position) {
	p.Helper()
	for len(versions) < n {
		batch, err := reader.Read(p.Timeout())
		if err != nil {
			p.Fatalf("after %d of %d messages: %v", len(versions), n, err)
		}

		for i := range batch.Len() {
			text, _ := batch.Meta(i, route.VersionKey)
			version, err := strconv.ParseInt(string(text), 10, 64)
			if err != nil || version <= 0 {
				p.Fatalf("%s has the version %q", batch.Payload(i), text)
			}

			versions, positions = append(versions, version), append(positions, batch.PositionAfter(i))
		}

		batch.Release()
	}

	return versions, positions
}

func (p *Partition) wantRising(what string, versions []int64) {
	p.Helper()
	if !slices.IsSorted(versions) || len(slices.Compact(slices.Clone(versions))) < len(versions) {
		p.Errorf("the versions of %s don't rise: %v", what, versions)
	}
}

func (p *Partition) closeReader(reader connectors.Reader) {
	p.Helper()
	if err := reader.Close(); err != nil {
		p.Error(err)
	}
}
