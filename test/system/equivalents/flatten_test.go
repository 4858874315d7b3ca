//go:build servers

package equivalents

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

// Hazard: an update keeps the columns that it lacks, so a field that has left a JSON column would stay in the table.
func TestFlattenLeavesNoOutdatedColumn(t *testing.T) {
	t.Parallel()
	const changes = `INSERT INTO people VALUES (1, '{"city":"Oslo"}'), (2, '{"city":"Rome"}'); UPDATE people SET home = '{"zip":1}' WHERE id = 1`

	for steps, want := range map[string]struct{ rows, problem string }{
		`rename: {home.city: home_city}; drop: home`: {"1,2 Rome", ""},
		`flatten`: {"", "copy them with set"},
		`set: {home_city: "${payload:home.city}"}; drop: home; flatten`: {"1,2 Rome", ""},
	} {
		t.Run(strings.Split(steps, ":")[0], func(t *testing.T) {
			t.Parallel()
			target := harness.Postgres(t).NewDatabase(t)
			harness.PostgresExec(t, target, "CREATE TABLE flat (id int PRIMARY KEY, home_city text)")

			output := fmt.Sprintf("sqlx: {url: %q, table: flat, columns: auto, key: id}, steps: [{dlq: {endpoint: {file: {path: LETTERS}}}}]", target)
			s := &serverTrial{trial: newTrial(t, row{steps: strings.Split(steps, "; "), output: output}), database: target}
			s.fill = []string{"LETTERS", fmt.Sprintf("%q", s.dir+"/letters")}
			s.runOnChanges("CREATE TABLE people (id int PRIMARY KEY, home jsonb)", changes)

			s.expectQuery("SELECT coalesce(string_agg(concat_ws(' ', id, home_city), ',' ORDER BY id), '') FROM flat", want.rows)
			if letters := strings.Join(s.written("letters"), "\n"); !strings.Contains(letters, want.problem) || want.problem == "" && letters != "" {
				t.Errorf("the dead letters are %s", letters)
			}
		})
	}
}
