package verify

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/internal/db"
)

// The most bytes that a report shows of a value, and of a key.
const shownValueBytes, shownKeyBytes = 80, 400

// listDifferences counts the differences, and names the first ones.
func (c *comparison) listDifferences(ctx context.Context) error {
	keys := make(map[*suspect]string, len(c.differences))
	for _, s := range c.differences {
		switch kind, rows := s.kind(); kind {
		case KindChanged:
			c.report.Changed += rows
		case KindMissing:
			c.report.Missing += rows
		case KindExtra:
			c.report.Extra += rows
		}

		if s.source.key != nil {
			keys[s] = c.source.showKey(s.source.key)
		} else {
			keys[s] = c.target.showKey(s.target.key)
		}
	}

	// Shorter keys come first, which sorts numbers.
	slices.SortFunc(c.differences, func(a, b *suspect) int {
		return cmp.Or(cmp.Compare(len(keys[a]), len(keys[b])), strings.Compare(keys[a], keys[b]))
	})

	listed := c.differences[:min(len(c.differences), c.Listed)]
	columns, err := c.findChangedColumns(ctx, listed)
	for _, s := range listed {
		kind, rows := s.kind()
		c.report.Differences = append(c.report.Differences, Difference{Kind: kind, Key: keys[s], Rows: rows, Columns: columns[s]})
	}

	return err
}

func (c *comparison) findChangedColumns(ctx context.Context, suspects []*suspect) (map[*suspect][]string, error) {
	changed := slices.DeleteFunc(slices.Clone(suspects), func(s *suspect) bool {
		kind, _ := s.kind()
		return kind != KindChanged
	})

	hashes := map[*suspect][]uint64{}
	if err := c.readSource(ctx, changed, func(s *suspect, row db.Row) { hashes[s] = c.source.hashColumns(row) }); err != nil {
		return nil, err
	}

	names := map[*suspect][]string{}
	return names, c.readTarget(ctx, changed, func(s *suspect, row db.Row) {
		ofTarget := c.target.hashColumns(row)
		for i, hash := range hashes[s] {
			if hash != ofTarget[i] {
				names[s] = append(names[s], c.From.Columns[i].Name)
			}
		}
	})
}

func (s *side) hashColumns(row db.Row) []uint64 {
	hashes := make([]uint64, len(row))
	for i := range row {
		s.encoded = s.appendValue(s.encoded[:0], i, row[i])
		hashes[i] = xxh3.Hash(s.encoded)
	}

	return hashes
}

func (s *side) showKey(packed []byte) string {
	row := s.unpackKey(packed)
	parts := make([]string, len(s.key))
	for n, i := range s.key {
		value := row[i]
		switch {
		case value == nil:
			value = []byte("NULL")
		case s.table.Spell != nil:
			value = s.table.Spell(nil, i, value)
		}

		parts[n] = s.table.Columns[i].Name + "=" + shorten(string(bytes.TrimSpace(value)), shownValueBytes)
	}

	return shorten(strings.Join(parts, ", "), shownKeyBytes)
}

func shorten(text string, limit int) string {
	if len(text) <= limit {
		return strings.ToValidUTF8(text, "?")
	}

	return strings.ToValidUTF8(text[:limit], "") + "…"
}
