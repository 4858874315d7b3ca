package capture

import (
	"context"
	"fmt"

	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
)

type collation struct{ name, charset string }

// charset returns nil for values that aren't text.
func (s *Server) charset(ctx context.Context, name string) (*binlog.Charset, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if name == "" || name == "binary" || s.charsets[name] != nil {
		return s.charsets[name], nil
	}

	charset, err := binlog.LoadCharset(ctx, s.DB, name)
	if err != nil {
		return nil, fmt.Errorf("read the character set %s: %w", name, err)
	}

	s.charsets[name] = charset
	return charset, nil
}

// CharsetOf returns the character set of a collation in the binary log.
func (s *Server) CharsetOf(ctx context.Context, id uint64) (*binlog.Charset, error) {
	_, charset, err := s.Collation(ctx, id)
	if err != nil {
		return nil, err
	}

	return s.charset(ctx, charset)
}

// Collation returns the names of a collation in the binary log, and of its character set.
func (s *Server) Collation(ctx context.Context, id uint64) (name, charset string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.collations == nil {
		// MariaDB has collations that belong to several character sets. Only it has ids in this view.
		known, err := s.readCollations(ctx, "collation_character_set_applicability", "full_collation_name")
		if err != nil {
			known, err = s.readCollations(ctx, "collations", "collation_name")
		}

		if err != nil {
			return "", "", fmt.Errorf("read the collations: %w", err)
		}

		s.collations = known
	}

	found, ok := s.collations[id]
	if !ok {
		return "", "", fmt.Errorf("the server has no collation with the id %d", id)
	}

	return found.name, found.charset, nil
}

func (s *Server) readCollations(ctx context.Context, view, nameColumn string) (map[uint64]collation, error) {
	var id uint64
	var scanned collation
	known := map[uint64]collation{}
	rows := sqlrows.Query(ctx, s.DB, "SELECT id, "+nameColumn+", character_set_name FROM information_schema."+view+" WHERE id IS NOT NULL AND character_set_name IS NOT NULL")
	return known, rows.Each([]any{&id, &scanned.name, &scanned.charset}, func() { known[id] = scanned })
}

// findCharsets gives the columns of a table map their character sets, and decodes their labels.
func (s *Server) findCharsets(ctx context.Context, columns []binlog.Column) (err error) {
	for i := range columns {
		column := &columns[i]
		if column.Collation == 0 {
			continue
		}

		if column.Charset, err = s.CharsetOf(ctx, column.Collation); err != nil {
			return err
		}

		for i, label := range column.Labels {
			column.Labels[i] = column.Charset.Decode(label)
		}
	}

	return nil
}
