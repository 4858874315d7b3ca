package capture

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

const (
	hoursPerDay, secondsPerDay = 24, 24 * 60 * 60
	// advisedDays is also the most that RDS allows.
	advisedDays = 7
)

// CheckRetention returns a warning if the server may keep its log for less than a day, or nil.
func (s *Server) CheckRetention(ctx context.Context) (*db.Problem, error) {
	warning := func(format string, args ...any) *db.Problem {
		return &db.Problem{What: fmt.Sprintf(format, args...), Fix: s.retentionFix(), IsWarning: true}
	}

	if !s.Provider.HasRetentionHours {
		seconds, err := strconv.Atoi(s.Settings["binlog_expire_logs_seconds"])
		if err != nil || seconds >= secondsPerDay || seconds == 0 && !s.Provider.PurgesAtZero {
			return nil, nil
		}

		return warning("the server deletes its log after %d s, even if mqb hasn't read it", seconds), nil
	}

	var hours sql.NullInt64
	switch err := s.DB.QueryRowContext(ctx, "SELECT value FROM mysql.rds_configuration WHERE name = 'binlog retention hours'").Scan(&hours); {
	case IsDenied(err):
		return warning("%s deletes its log within minutes unless 'binlog retention hours' is set, which the user can't see without SELECT on mysql.rds_configuration", s.Provider.Name), nil
	case err != nil && !errors.Is(err, sql.ErrNoRows):
		return nil, err
	case !hours.Valid:
		return warning("'binlog retention hours' is not set, so %s deletes its log within minutes, even if mqb hasn't read it", s.Provider.Name), nil
	case hours.Int64 < hoursPerDay:
		return warning("'binlog retention hours' is %d, and then %s deletes its log, even if mqb hasn't read it", hours.Int64, s.Provider.Name), nil
	}

	return nil, nil
}

func (s *Server) retentionFix() string {
	if s.Provider.HasRetentionHours {
		return fmt.Sprintf("CALL mysql.rds_set_configuration('binlog retention hours', %d);", advisedDays*hoursPerDay)
	}

	return s.Provider.SettingFix("binlog_expire_logs_seconds", strconv.Itoa(advisedDays*secondsPerDay))
}

// purged is the error for changes that the server has deleted.
func (r Reporter) purged() error {
	setting := "binlog_expire_logs_seconds"
	if r.provider.HasRetentionHours {
		setting = "'binlog retention hours' of mysql.rds_set_configuration"
	}

	return r.Gap(fmt.Errorf("the server has deleted changes that were not read yet; %s is too small: %w", setting, fault.ErrGap))
}
