package mysqlpg

import (
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

func (t *table) wantConstraint(constraint feature, source, definition, violation string) {
	t.wanted = append(t.wanted, wantedFeature{
		feature: constraint, object: t.object(constraint.Kind, constraint.Name), source: source, violators: "SELECT FROM " + t.quoted + " child WHERE " + violation,
		create: func(name string) db.Step {
			return t.alterStep("ADD CONSTRAINT "+postgres.Quote(name)+" "+definition, "DROP CONSTRAINT IF EXISTS "+postgres.Quote(name))
		},
	})
}

func (t *table) wantCheck(name, source string, check *binlog.Expression) {
	if check != nil {
		t.wantCondition(name, source, t.condition(*check))
	}
}

// wantCondition lists a check whose condition is "".
func (t *table) wantCondition(name, source, condition string) {
	if condition == "" {
		t.listUntranslated(t.object(kindCheck, name), source)
		return
	}

	t.wantConstraint(feature{Kind: kindCheck, Name: name, Expressions: []string{condition}}, source, "CHECK ("+condition+")", "NOT "+condition)
}

func (t *table) wantForeignKey(item binlog.Item) {
	parent := t.tables[t.server.Fold(item.Parent)]
	if obstacle := t.findObstacle(item, parent); obstacle != "" {
		t.mismatches = append(t.mismatches, db.Mismatch{Object: t.object(kindForeignKey, item.Name), What: notTranslated + ", since " + obstacle, Source: item.Text})
		return
	}

	key := feature{Kind: kindForeignKey, Name: item.Name, Options: parent.to.ID}
	var referred []string
	for i, name := range item.Uses {
		column := findColumn(parent.to, item.ParentColumns[i])
		key.Expressions, referred = append(key.Expressions, t.column(name).sql), append(referred, column.Name)
		key.Options += " " + strconv.Itoa(column.Number)
	}

	onDelete, deleteCode := findAction(item, " ON DELETE ")
	onUpdate, updateCode := findAction(item, " ON UPDATE ")
	key.Options += " " + deleteCode + updateCode

	child, referredList := "(child."+strings.Join(key.Expressions, ", child.")+")", "("+postgres.QuoteList(referred)+")"
	t.wantConstraint(key, item.Text, "FOREIGN KEY ("+strings.Join(key.Expressions, ", ")+") REFERENCES "+parent.quoted+" "+referredList+onDelete+onUpdate,
		child+" IS NOT NULL AND NOT EXISTS (SELECT FROM "+parent.quoted+" parent WHERE "+referredList+" = "+child+")")
}

// findAction returns a clause with its letter in pg_constraint. In InnoDB, all other actions refuse the change.
func findAction(key binlog.Item, event string) (clause, code string) {
	switch {
	case strings.Contains(key.Actions, event+"CASCADE"):
		return event + "CASCADE", "c"
	case strings.Contains(key.Actions, event+"SET NULL"):
		return event + "SET NULL", "n"
	case strings.Contains(key.Actions, event+"RESTRICT"):
		return event + "RESTRICT", "a"
	}

	return "", "a"
}

// findObstacle says why the target can't have a foreign key, or returns "".
func (t *table) findObstacle(key binlog.Item, parent *table) string {
	if parent == nil {
		return key.Parent.String() + " isn't synced"
	}

	if len(key.Uses) != len(key.ParentColumns) || !parent.hasUniqueIndex(key.ParentColumns) {
		return "the columns that it refers to have no unique index"
	}

	for i, name := range key.Uses {
		if findColumn(t.From, name) == nil || findColumn(parent.From, key.ParentColumns[i]) == nil {
			return "one of its columns is left out"
		}

		own, referred := findColumn(t.to, name), findColumn(parent.to, key.ParentColumns[i])
		if own.Type != referred.Type && (own.Type != message.TypeInt || referred.Type != message.TypeDecimal) {
			return "the type " + own.Native + " can't refer to " + referred.Native
		}
	}

	return ""
}

func (t *table) hasUniqueIndex(columns []string) bool {
	sorted := func(names []string) []string { return slices.Sorted(slices.Values(lists.Map(names, strings.ToLower))) }
	return slices.ContainsFunc(t.definition.Items, func(item binlog.Item) bool {
		return isUnique(item) && slices.Equal(sorted(item.Uses), sorted(columns)) && !slices.ContainsFunc(binlog.ParseClauses(item.Text).Parts, isComputed)
	})
}
