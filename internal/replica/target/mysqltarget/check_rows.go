package mysqltarget

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
)

// triggerGrant matches a line of SHOW GRANTS about the right without which the catalog may hide triggers. No probe tells
// that right, since a server with a log first asks for SUPER.
var triggerGrant = regexp.MustCompile(`^(GRANT|REVOKE) [A-Z_, ]*(?:TRIGGER|ALL PRIVILEGES)[A-Z_, ]* ON (.+)\.\* (?:TO|FROM) `)

// checkRows finds what else writes the tables that exist.
func (c *checker) checkRows(ctx context.Context, found *sqltarget.Problems, existing []db.Name) error {
	isSynced, databases := map[string]bool{}, map[string]bool{}
	for _, name := range existing {
		isSynced[c.identify(name)], databases[c.target.databaseOf(name)] = true, true
	}

	for _, database := range slices.Sorted(maps.Keys(databases)) {
		if err := c.checkTriggerRight(ctx, found, database); err != nil {
			return err
		}

		table, parent := db.Name{Schema: database}, db.Name{}
		rows := sqlrows.Query(ctx, c.conn, `SELECT DISTINCT table_name, unique_constraint_schema, referenced_table_name FROM information_schema.referential_constraints
			WHERE constraint_schema = ? AND (update_rule NOT IN ('RESTRICT', 'NO ACTION') OR delete_rule NOT IN ('RESTRICT', 'NO ACTION'))`, database)
		err := rows.Each([]any{&table.Table, &parent.Schema, &parent.Table}, func() {
			if isSynced[c.identify(table)] && !isSynced[c.identify(parent)] {
				*found = append(*found, db.CascadeWarning(table.String(), parent.String()))
			}
		})
		if err != nil {
			return err
		}
	}

	return nil
}

// grantPattern turns the database of a grant into a pattern for db.MatchesName.
var grantPattern = strings.NewReplacer("``", "`", "`", "", `"`, "", `\%`, "%", `\`, "", "%", "*")

func (c *checker) checkTriggerRight(ctx context.Context, found *sqltarget.Problems, database string) error {
	var line string
	var isGranted, isRevoked bool
	err := sqlrows.Query(ctx, c.conn, "SHOW GRANTS").Each([]any{&line}, func() {
		if match := triggerGrant.FindStringSubmatch(line); match != nil && db.MatchesName(grantPattern.Replace(match[2]), database) {
			isGranted, isRevoked = true, isRevoked || match[1] == "REVOKE"
		}
	})
	if err != nil || isGranted && !isRevoked {
		return err
	}

	grant, err := grantSQL(ctx, c.conn, "TRIGGER", database)
	found.Warn(grant, "the triggers of the target's database %s were not checked in full, because user %s lacks the right to see them", database, c.target.config.User())
	return err
}
