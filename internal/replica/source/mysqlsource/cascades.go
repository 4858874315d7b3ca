package mysqlsource

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

var _ db.Cascader = (*source)(nil)

// cascadeFinder reads each table's foreign keys once.
type cascadeFinder struct {
	*checker
	byChild map[db.Name][]*db.Cascade
}

func (s *source) Cascades(ctx context.Context, tables []*db.Table) (map[string][]db.Cascade, []db.Problem, error) {
	server, err := s.connect(ctx)
	if err != nil {
		return nil, nil, err
	}

	c, err := server.newChecker(ctx)
	if err != nil || c.settings.LogsCascades() {
		return nil, nil, report.WrapError("check the server", err)
	}

	finder, found := cascadeFinder{c, map[db.Name][]*db.Cascade{}}, map[string][]db.Cascade{}
	for _, table := range tables {
		reaching, err := finder.findReaching(ctx, table.Name)
		if err != nil {
			return nil, nil, report.WrapError("read the foreign keys of "+table.ID, err)
		}

		for _, cascade := range reaching {
			found[table.ID] = append(found[table.ID], *cascade)
		}
	}

	return found, c.problems, nil
}

// findReaching returns the cascades of a table, and those that can set them off.
func (f cascadeFinder) findReaching(ctx context.Context, table db.Name) ([]*db.Cascade, error) {
	own, err := f.findOwn(ctx, table)
	if err != nil {
		return nil, err
	}

	reaching := slices.Clone(own)
	for i := 0; i < len(reaching); i++ {
		cascade := reaching[i]
		f.checkSynced(cascade.Child, cascade.Columns)
		ofParent, err := f.findOwn(ctx, cascade.Parent)
		if err != nil {
			return nil, err
		}

		for _, earlier := range ofParent {
			if earlier.Triggers(cascade) && !slices.Contains(reaching, earlier) {
				reaching = append(reaching, earlier)
				f.checkSynced(cascade.Parent, cascade.ParentColumns)
			}
		}
	}

	return reaching, nil
}

func (f cascadeFinder) findOwn(ctx context.Context, table db.Name) (own []*db.Cascade, err error) {
	if known, ok := f.byChild[table]; ok {
		return known, nil
	}

	create, err := f.ShowCreate(ctx, binlog.Name(table))
	if err != nil {
		return nil, err
	}

	items := binlog.ParseDefinition(create, table.Schema).Items
	for _, key := range items {
		if key.Kind == binlog.ItemForeignKey && binlog.HasCascade(key.Actions) {
			own = append(own, f.describe(table, key, items))
		}
	}

	if f.byChild[table] = own; f.hasTable(binlog.Name(table)) {
		return own, nil
	}

	return own, f.checkUnsynced(ctx, binlog.Name(table), create)
}

func (f cascadeFinder) describe(table db.Name, key binlog.Item, items []binlog.Item) *db.Cascade {
	columns := lists.Map(key.Uses, strings.ToLower)
	return &db.Cascade{
		Name: key.Name, Child: table, Columns: columns,
		Parent: db.Name(f.Fold(key.Parent)), ParentColumns: lists.Map(key.ParentColumns, strings.ToLower),
		OnDelete: findAction(key.Actions, "ON DELETE"), OnUpdate: findAction(key.Actions, "ON UPDATE"),
		FeedsGenerated: slices.ContainsFunc(items, func(item binlog.Item) bool {
			return item.IsGenerated && slices.ContainsFunc(item.Uses, func(name string) bool { return slices.Contains(columns, strings.ToLower(name)) })
		}),
	}
}

func findAction(actions, event string) db.Action {
	switch {
	case strings.Contains(actions, event+" CASCADE"):
		return db.ActionCascade
	case strings.Contains(actions, event+" SET NULL"):
		return db.ActionSetNull
	}

	return ""
}

// checkUnsynced makes sure that the changes and the foreign keys of a parent are known.
func (f cascadeFinder) checkUnsynced(ctx context.Context, parent binlog.Name, create string) error {
	const why = ", whose changes cascade into a synced table"
	if create == "" && f.HidesTables(ctx, parent.Schema) {
		f.refuse("the user may not see the foreign keys of "+parent.String()+why, "GRANT SELECT ON "+capture.QuoteTable(parent)+" TO "+f.user+";")
	}

	if strings.Contains(create[strings.LastIndex(create, "\n)")+1:], "WITH SYSTEM VERSIONING") {
		f.refuse("system versioning hides the deletes of "+parent.String()+why, "-- leave out the tables that refer to it")
	}

	filters, err := f.ReadFilters(ctx)
	if err == nil && filters.Omits(parent.Schema) {
		f.refuse("the server doesn't log "+parent.String()+why, "-- restart it without the options binlog_do_db and binlog_ignore_db")
	}

	return err
}

// checkSynced warns if the target lacks the columns by which a cascade finds its rows.
func (f cascadeFinder) checkSynced(table db.Name, columns []string) {
	subject := table.String()
	if f.hasTable(binlog.Name(table)) {
		at := slices.IndexFunc(columns, func(name string) bool { return !f.hasColumn(binlog.Name(table), name) })
		if at < 0 {
			return
		}

		subject = "column " + columns[at] + " of " + subject
	}

	what := fmt.Sprintf("%s is left out, so each cascade through it makes the sync copy the affected tables again", subject)
	if !slices.ContainsFunc(f.problems, func(known db.Problem) bool { return known.What == what }) {
		f.warn(what, "-- include it, unless such cascades are rare")
	}
}
