package sqltarget

import (
	"context"
	"fmt"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/message"
)

var _ db.Matcher = (*Session)(nil)

// planMatch returns a plan whose key is the columns of a match.
func (s *Session) planMatch(ctx context.Context, match db.Match) (*Plan, error) {
	whole, err := s.planWrites(ctx, match.From, match.Name)
	if err != nil {
		return nil, s.Wrap(err, "describe table", match.Name)
	}

	p := *whole
	p.From = match.Keyed()
	p.LenientKey = s.LenientKey(p.From, p.Table)
	return &p, nil
}

// ScanMatching implements db.Matcher.
func (s *Session) ScanMatching(ctx context.Context, described *db.Table, match db.Match, each func(db.Row) error) error {
	p, err := s.planMatch(ctx, match)
	if err != nil {
		return err
	}

	head := "SELECT " + JoinEach(described.Columns, ", ", s.selectColumn) + " FROM " + p.Table.Quoted + " WHERE "
	return s.writer.forKeys(ctx, p, match.Rows, head, func(query string) error { return s.scanRows(ctx, described, query, each) })
}

// ChangeMatching implements db.Matcher.
func (s *Session) ChangeMatching(ctx context.Context, match db.Match, patch db.Row) (total int64, err error) {
	p, err := s.planMatch(ctx, match)
	if err != nil {
		return 0, err
	}

	head := []byte("DELETE FROM " + p.Table.Quoted)
	if patch != nil {
		if head, err = s.writer.appendAssignments(nil, p, patch, true); err != nil {
			return 0, s.Wrap(err, "write to table", match.Name)
		}

		head = p.appendKeptTimes(head, patch)
	}

	err = s.writer.forKeys(ctx, p, match.Rows, string(head)+" WHERE ", func(statement string) error {
		count, err := s.db.Write(ctx, statement)
		total += count
		return err
	})
	if err != nil && s.db.IsConflict(err) {
		err = fmt.Errorf("%w: %w", db.ErrOrder, err)
	}

	return total, s.Wrap(err, "write to table", match.Name)
}

// appendKeptTimes appends assignments that prevent ON UPDATE CURRENT_TIMESTAMP, which a cascade doesn't set off in the source.
func (p *Plan) appendKeptTimes(dst []byte, patch db.Row) []byte {
	for _, i := range p.Written {
		if to := p.To[i]; db.IsUnchanged(patch[i]) && (to.Type == message.TypeTimestamp || to.Type == message.TypeInstant) {
			dst = fmt.Appendf(dst, ",%s=%[1]s", to.Quoted)
		}
	}

	return dst
}
