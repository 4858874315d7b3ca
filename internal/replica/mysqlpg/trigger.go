package mysqlpg

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// wantTrigger does the work of generated columns and of ON UPDATE CURRENT_TIMESTAMP. PostgreSQL can't make a column generated
// without dropping it, which would change the order of the columns and discard verified values.
func (t *table) wantTrigger() {
	statements := append(t.generatingStatements(), t.touchingStatements()...)
	if len(statements) == 0 {
		return
	}

	name, body := t.Name.Table+"_set_columns", "BEGIN "+strings.Join(statements, " ")+" RETURN NEW; END"
	t.wanted = append(t.wanted, wantedFeature{
		feature: feature{Kind: kindTrigger, Name: name, Options: body}, object: "trigger for the computed columns of " + t.Name.String(), source: body,
		create: func(name string) db.Step {
			function := t.qualify(name) + "()"
			return db.Step{
				Statement: "CREATE FUNCTION " + function + " RETURNS trigger LANGUAGE plpgsql AS " + postgres.QuoteText(body) +
					"; CREATE TRIGGER " + postgres.Quote(name) + " BEFORE INSERT OR UPDATE ON " + t.quoted + " FOR EACH ROW EXECUTE FUNCTION " + function,
				Undo:    "DROP FUNCTION IF EXISTS " + function + " CASCADE",
				IsFinal: true,
			}
		},
	})
}

func (t *table) generatingStatements() (statements []string) {
	ofNewRow := t.translator
	ofNewRow.qualifier = "NEW."

	// These columns don't have their final values while the statements run.
	var unset []string
	for _, c := range t.columns {
		if c.OnUpdate != nil {
			unset = append(unset, c.Name)
		}
	}

	for _, c := range t.columns {
		if c.Generated == nil {
			continue
		}

		value := ofNewRow.value(*c.Generated, c.Name)
		if value == "" || slices.ContainsFunc(c.Uses, func(name string) bool { return slices.Contains(unset, name) }) {
			t.listUntranslated("expression of "+c.path, c.Text)
			unset = append(unset, c.Name)
		} else {
			statements = append(statements, "NEW."+c.quoted+" := "+value+";")
		}
	}

	return statements
}

// touchingStatements set a time if an update changes the row, but not that time. *<> also compares types that have no =.
func (t *table) touchingStatements() (statements []string) {
	for _, c := range t.columns {
		if c.OnUpdate != nil {
			statements = append(statements, fmt.Sprintf("IF TG_OP = 'UPDATE' AND NEW *<> OLD AND NEW.%[1]s IS NOT DISTINCT FROM OLD.%[1]s THEN NEW.%[1]s := %[2]s; END IF;",
				c.quoted, currentTime(*c.OnUpdate)))
		}
	}

	return statements
}
