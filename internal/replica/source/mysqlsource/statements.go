package mysqlsource

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/message"
)

const rolledBack = "the log has changes that were rolled back"

// handleStatement finds what happens to tables without rows in the log.
func (s *stream) handleStatement(ctx context.Context, entry *capture.Entry) error {
	statement := &entry.Statement
	s.noteRenames(statement)

	for _, effect := range statement.Effects {
		s.noteParentEffect(effect, statement)
		if err := s.handleEffect(ctx, effect.Kind, effect.Table, statement); err != nil {
			return err
		}
	}

	switch statement.Verb {
	case "XA END":
		s.transaction.xid = statement.XID
	case "XA ROLLBACK":
		delete(s.prepared, statement.XID)
	case "XA COMMIT":
		return s.commitXA(ctx, statement.XID)
	}

	if statement.Alteration == nil {
		return nil
	}

	return s.alter(ctx, statement.Alteration, entry.Query, entry.Session)
}

var rewriteReasons = map[binlog.EffectKind]string{
	binlog.Create:  "it was created anew",
	binlog.Drop:    "it was dropped or renamed",
	binlog.Arrive:  "another table was renamed to it",
	binlog.Rewrite: "ALTER TABLE added or removed rows, such as those of a partition",
}

func (s *stream) handleEffect(ctx context.Context, kind binlog.EffectKind, name binlog.Name, statement *binlog.Statement) error {
	switch {
	case kind == binlog.Write:
		return s.handleWrite(ctx, name)
	case name.Table == "" && s.hasSchema(name.Schema):
		return s.rewriteAll(ctx, name.Schema, "its database was dropped")
	}

	table := s.find(name)
	switch {
	case table == nil, kind == binlog.Alter, kind == binlog.Rewrite && statement.Purges():
	case kind == binlog.Create && statement.IsConditional: // if the table was missing, its DROP has asked for the copy
	case kind == binlog.Truncate:
		return s.truncate(ctx, table)
	default:
		s.rewrite(table, rewriteReasons[kind])
	}

	return nil
}

// handleWrite follows a statement that has changed rows with binlog_format = STATEMENT.
func (s *stream) handleWrite(ctx context.Context, name binlog.Name) (err error) {
	const reason = "a session changed rows with binlog_format = STATEMENT"
	if s.hasSchema(name.Schema) {
		isIndirect := name.Table == "" // a function or a view may stand for any table
		if !isIndirect {
			if isIndirect, err = s.IsView(ctx, name); err != nil {
				return err
			}
		}

		if isIndirect {
			return s.rewriteAll(ctx, name.Schema, reason)
		}
	}

	if !s.hasWarned && !capture.IsSystemSchema(name.Schema) {
		s.source.log.Warn("a session changed a table with binlog_format = STATEMENT, so the log lacks what its triggers did", "table", name.String())
		s.hasWarned = true
	}

	if table := s.find(name); table != nil {
		return s.rewriteUnlessMisconfigured(ctx, table, reason)
	}

	return nil
}

// rewriteAll asks for a new copy of the tables of a schema, or of all tables for "".
func (s *stream) rewriteAll(ctx context.Context, schema, reason string) error {
	listed, err := s.listTables(ctx)
	if err != nil {
		return err
	}

	s.source.mu.Lock()
	names := slices.AppendSeq(namesOf(listed), maps.Keys(s.source.reported))
	s.source.mu.Unlock()

	for _, name := range slices.AppendSeq(names, maps.Keys(s.tables)) {
		if schema == "" || name.Schema == schema {
			s.rewrite(s.find(name), reason)
		}
	}

	return nil
}

// truncate may have to report a version from the catalog, which can be ahead of the log. That is safe: the
// difference is either harmless or makes the caller copy the table again.
func (s *stream) truncate(ctx context.Context, table *followed) error {
	if table.version == nil || table.pending != nil {
		present, err := s.ReadTable(ctx, table.name)
		if err != nil {
			return err
		}

		if len(present.Columns) == 0 {
			s.rewrite(table, "it was truncated, and dropped later")
			return nil
		}

		s.adoptLogged(table, s.newVersion(table.name, present.Columns, present.KeyColumns()))
	}

	s.queue = append(s.queue, db.Event{Kind: db.EventChange, Table: table.version.Table, Op: message.OpTruncate})
	return nil
}

func (s *stream) alter(ctx context.Context, statement *binlog.Alteration, query string, session binlog.Session) error {
	defer s.alterLinks(statement, query)

	table := s.find(statement.Table)
	if table == nil || table.rewrittenIn == s.transaction.number {
		return nil
	}

	if err := s.doubtDefaults(ctx, statement, session); err != nil {
		return err
	}

	pending := cmp.Or(table.pending, &alteration{Table: db.Name(table.name)})
	reason := cmp.Or(statement.Rewrite, pending.add(statement, table.version))
	if binlog.HasCascade(query) && !s.Settings.LogsCascades() {
		reason = changedCascades
	}

	if reason != "" {
		s.rewrite(table, reason)
		return nil
	}

	for _, partition := range statement.Partitioning.Purged {
		s.queue = append(s.queue, db.Event{Kind: db.EventPurged, Table: s.named(table), Partition: partition})
	}

	return s.observe(ctx, table, pending)
}

// doubtDefaults forgets the texts that the server may have read differently, since the session didn't use UTF-8.
func (s *stream) doubtDefaults(ctx context.Context, statement *binlog.Alteration, session binlog.Session) (err error) {
	charset := ""
	if session.Collation != 0 {
		if _, charset, err = s.Collation(ctx, session.Collation); err != nil {
			return err
		}
	}

	for i, added := range statement.Added {
		text := added.Default.Text
		if capture.MaskEmoji(text) != text || !isASCII(text) && !strings.HasPrefix(charset, "utf8") { // the catalog may lose emoji
			statement.Added[i].Default = binlog.Default{}
		}
	}

	return nil
}

// The rows of an XA transaction are logged when it is prepared, and its end at any later time. They would have
// to be kept until then, also across restarts. So their tables are copied again instead.
const changedByXA = "an XA transaction changed it"

func (s *stream) commitXA(ctx context.Context, xid string) error {
	tables, isKnown := s.prepared[xid]
	if !isKnown {
		return s.rewriteAll(ctx, "", "an XA transaction may have changed it")
	}

	delete(s.prepared, xid)
	s.rewriteEach(tables, changedByXA)
	return nil
}

func (s *stream) prepareXA(isCommitted bool) {
	switch {
	case isCommitted:
		s.rewriteEach(s.transaction.touched, changedByXA)
	case len(s.prepared) < maxCached:
		s.prepared[s.transaction.xid] = slices.Clone(s.transaction.touched)
	}
}
