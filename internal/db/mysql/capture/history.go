package capture

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// CheckMark makes sure that the server has the very transaction of a mark, and so all before it.
//
// A transaction whose log is deleted can't be compared, and passes. If the server has also deleted a later one,
// reading from the position finds that gap.
func (s *Server) CheckMark(ctx context.Context, mark binlog.Mark) error {
	if mark.IsZero() {
		return nil
	}

	if err := s.checkExecuted(ctx, mark.GTID.Alone()); err != nil {
		return err
	}

	found, err := s.findMark(ctx, mark.GTID)
	if err != nil || found.IsZero() || found == mark {
		return err
	}

	return s.report.Gap(fmt.Errorf("%s was read, but the server has %s in its place: it was restored, or has lost its last commits: %w",
		describeMark(mark), describeMark(found), fault.ErrGap))
}

func describeMark(mark binlog.Mark) string {
	return fmt.Sprintf("transaction %s of %s", mark.GTID, time.UnixMicro(int64(mark.Micros)).UTC().Format(time.RFC3339Nano))
}

// MarkOf returns the mark of the latest of some transactions that the server has. It is zero if their log is deleted.
func (s *Server) MarkOf(ctx context.Context, history binlog.History) (latest binlog.Mark, err error) {
	for _, end := range history.Ends() {
		found, err := s.findMark(ctx, end)
		if err != nil {
			return binlog.Mark{}, err
		}

		if found.GTID == end && found.Micros > latest.Micros {
			latest = found
		}
	}

	return latest, nil
}

// findMark reads the beginning of a transaction, for which the server scans one file of its log.
func (s *Server) findMark(ctx context.Context, gtid binlog.GTID) (found binlog.Mark, err error) {
	// MySQL would write a warning into its error log if it were asked for a deleted transaction.
	if !s.IsMariaDB {
		if purged, err := s.readHistory(ctx, "gtid_purged"); err != nil || purged.Has(gtid) {
			return found, err
		}
	}

	present, err := s.Present(ctx)
	if err != nil {
		return found, err
	}

	log, err := s.OpenSideLog(ctx, present.Without(gtid))
	if err != nil {
		return found, err
	}
	defer log.Close()

	for err == nil && !found.GTID.HasReached(gtid) {
		found, err = log.nextMark(ctx)
	}

	if err != nil && strings.Contains(err.Error(), "purged") {
		return found, nil
	}

	return found, s.report.WrapError("read the binary log", err)
}

// Advance returns the mark to keep when a transaction after some others is delivered. A copy may have delivered
// a later one already.
func Advance(kept, next binlog.Mark, before binlog.History) binlog.Mark {
	if !next.IsZero() && (kept.IsZero() || before.Has(kept.GTID)) {
		return next
	}

	return kept
}

// CheckPosition makes sure that the server has the GTIDs of a position, and its log everything after them.
func (s *Server) CheckPosition(ctx context.Context, from binlog.History) error {
	if err := s.checkExecuted(ctx, from); err != nil || s.IsMariaDB { // it refuses a position whose logs are deleted
		return err
	}

	purged, err := s.readHistory(ctx, "gtid_purged")
	if err != nil || from.Contains(purged) {
		return err
	}

	return s.report.purged()
}

var errOtherHistory = errors.New("it has another history, or a server without the last changes has taken over")

func (s *Server) checkExecuted(ctx context.Context, read binlog.History) error {
	if s.IsMariaDB {
		state, err := s.readVariable(ctx, "gtid_binlog_state")
		if last, found := read.FindUnknown(state); found && err == nil {
			return s.report.Gap(fmt.Errorf("the server has never had transaction %s: %w: %w", last, errOtherHistory, fault.ErrGap))
		}

		return err
	}

	executed, err := s.awaitExecuted(ctx, read)
	if err != nil || executed.Contains(read) {
		return err
	}

	return s.report.Gap(fmt.Errorf("the server has only the transactions %s, and the position is after %s: %w: %w", executed, read, errOtherHistory, fault.ErrGap))
}
