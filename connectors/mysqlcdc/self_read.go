package mysqlcdc

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/loop"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/message"
)

// FindLoop implements loop.Input.
func (s *source) FindLoop(ctx context.Context, output loop.Output) (none loop.Finding, _ error) {
	if s.config.Consume == "snapshot" {
		return none, nil
	}

	table, err := output.WrittenTable(ctx, message.SystemMySQL)
	if err != nil || table == nil {
		return none, err
	}

	server, err := s.connect(ctx)
	if err != nil {
		return none, err
	}
	defer server.conn.DB.Close()

	if !server.tables.has([]byte(table.Name.Schema), []byte(table.Name.Table)) {
		return none, nil
	}

	site, err := dial.Locator{DB: server.conn.DB, IsMariaDB: server.conn.IsMariaDB}.Locate(ctx)
	found := table.CapturedAt(site)
	if err == nil && found.IsCertain && table.HasKey {
		// The server doesn't log an update that changes nothing, so a route that copies other tables can come to rest.
		found.IsCertain, err = server.capturesOnly(ctx, table.Name)
	}

	return found, err
}

// capturesOnly reports whether a captured table is the only one, apart from those of mqb.
func (s *server) capturesOnly(ctx context.Context, name db.Name) (isOnly bool, err error) {
	if named := s.tables[name.Schema]; named != nil {
		return len(s.tables) == 1 && len(named) == 1, nil
	}

	err = s.conn.DB.QueryRowContext(ctx, "SELECT COUNT(*) = 0 FROM information_schema.tables WHERE table_schema = ? AND table_name <> ?"+
		" AND table_type <> 'VIEW' AND LEFT(table_name, 4) <> 'mqb_'", name.Schema, name.Table).Scan(&isOnly)
	return isOnly, err
}
