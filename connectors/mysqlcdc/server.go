package mysqlcdc

import (
	"context"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
)

func (s *server) checkVersion() error {
	product, lowest, version := "MySQL", []int{5, 7}, []int{0, 0}
	if s.conn.IsMariaDB {
		product, lowest = "MariaDB", []int{10, 2}
	}

	if _, err := fmt.Sscanf(s.conn.Settings["version"], "%d.%d", &version[0], &version[1]); err != nil || slices.Compare(version, lowest) >= 0 {
		return nil
	}

	problem := fmt.Errorf("mysql_cdc needs %s %d.%d or later, and the server has version %s", product, lowest[0], lowest[1], s.conn.Settings["version"])
	return connectors.Permanent(s.Describe("check the server", problem), "upgrade the server")
}

// isOurs reports whether a folded name is that of one of our tables, or of a database that has one.
func (s *server) isOurs(name binlog.Name) bool {
	tables, ok := s.tables[name.Schema]
	return ok && (tables == nil || name.Table == "" || tables[name.Table])
}

// check finds what would stop a run. It changes nothing.
func (s *server) check(ctx context.Context) error {
	listed, err := s.listTables(ctx)
	if err != nil {
		return err
	}

	if err := s.checkNames(listed, nil); err != nil {
		return err
	}

	if s.config.Consume != "capture_new" {
		if err := s.checkCopy(ctx, listed); err != nil {
			return err
		}
	}

	if s.config.Consume == "snapshot" {
		return nil
	}

	if err := s.conn.CheckSettings(); err != nil {
		return err
	}

	present, err := s.conn.Present(ctx)
	if err != nil {
		return err
	}

	return s.conn.ProbeLog(ctx, present)
}
