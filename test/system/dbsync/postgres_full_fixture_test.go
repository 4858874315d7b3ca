//go:build servers

package dbsync

import (
	"context"
	"crypto/rand"
	"errors"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/finish"
	"github.com/mqbridge/mqb/test/harness"
)

// fullMove is a sync with the whole schema into the newest PostgreSQL. Its roles are ordinary: the application owns
// both databases, and the sync is a member of the application and of a second owner.
type fullMove struct {
	*pair
	admin  *pair
	newest *harness.PostgresServer
	// roles gives @app, @staff, @guest and @mqb their names.
	roles *strings.Replacer
	// steps has the statements of the last handover.
	steps []string
}

func newFullMove(t *testing.T, statements string) *fullMove {
	m := &fullMove{pair: newPostgresPair(t, ""), newest: harness.PostgresVersion(t, 18)}
	m.TargetURL, m.Choices.Schema = m.newest.NewDatabase(t), db.SchemaFull
	m.admin = &pair{t: t, Config: m.Config}

	id := strings.ToLower(rand.Text()[:8])
	m.roles = strings.NewReplacer("@app", "app_"+id, "@staff", "staff_"+id, "@guest", "guest_"+id, "@mqb", "mqb_"+id)
	for _, url := range []*string{&m.SourceURL, &m.TargetURL} {
		harness.PostgresExec(t, *url, m.roles.Replace(`DO $$ BEGIN
			IF to_regrole('@app') IS NULL THEN CREATE ROLE @staff; CREATE ROLE @app IN ROLE @staff; CREATE ROLE @mqb LOGIN REPLICATION IN ROLE @app; END IF;
			EXECUTE format('ALTER DATABASE %I OWNER TO @app', current_database()); END $$`))
		*url = withUser(*url, m.roles.Replace("@mqb"), "secret")
	}

	// Before version 15, the schema belongs to a superuser.
	m.admin.inSource(m.roles.Replace("DO $$ BEGIN IF current_setting('server_version_num')::int < 150000 THEN ALTER SCHEMA public OWNER TO @app; END IF; END $$"))
	m.migrate(statements)
	return m
}

// migrate runs statements in the source as the application.
func (m *fullMove) migrate(statements string) {
	m.t.Helper()
	m.admin.inSource(m.roles.Replace("SET ROLE @app; " + statements))
}

// sync does what the command does with --drain.
func (m *fullMove) sync() {
	m.t.Helper()
	if err := m.with(func(s *replica.Sync) error { return s.Schema().Prepare(m.t.Context(), func(string) {}) }); err != nil {
		m.t.Fatal("prepare:", err)
	}

	m.drain()
}

// tryFinish is canceled before the first step for which isLast holds. That is asked with "" between the early and the final steps.
func (m *fullMove) tryFinish(isLast func(statement string) bool) error {
	ctx, cancel := context.WithTimeout(m.t.Context(), patience)
	defer cancel()

	m.steps = nil
	onStep := func(statement string) {
		if m.steps = append(m.steps, statement); isLast != nil && isLast(statement) {
			cancel()
		}
	}
	return m.with(func(s *replica.Sync) error {
		_, err := s.Finisher().Finish(ctx, finish.Options{
			Drain:  func(ctx context.Context) (int64, error) { return 0, m.run(ctx, replica.Job{Drains: true}) },
			Verify: func(ctx context.Context) error { onStep(""); return ctx.Err() },
			OnStep: onStep, NeedsEqualSchemas: true,
		})
		return err
	})
}

func (m *fullMove) require(err error) {
	m.t.Helper()
	if failure, ok := errors.AsType[*finish.SchemaError](err); ok {
		m.t.Fatalf("the schemas differ: %+v", failure.Mismatches)
	} else if err != nil {
		m.t.Fatalf("%v, after %.500q", err, strings.Join(m.steps[max(0, len(m.steps)-1):], "\n"))
	}
}

// interrupt returns false if the sync was finished before.
func (m *fullMove) interrupt(isLast func(statement string) bool) bool {
	m.t.Helper()
	err := m.tryFinish(isLast)
	if !errors.Is(err, context.Canceled) {
		m.require(err)
	}

	return err != nil
}

func afterEarlySteps(statement string) bool { return statement == "" }

// finish also judges the result.
func (m *fullMove) finish(dumpFlags ...string) {
	m.t.Helper()
	m.require(m.tryFinish(nil))

	// A server writes some definitions in another way than it has read them, so the model is a restored dump.
	model := m.newest.NewDatabase(m.t)
	harness.PostgresExec(m.t, model, m.dump(m.admin.SourceURL, append(dumpFlags, "--schema-only")...))
	got, want, original := m.definitions(m.admin.TargetURL), m.definitions(model), m.definitions(m.admin.SourceURL)

	// The source's own text is right too. A restore moves a child's column that its parent got later.
	// TestAColumnThatAParentGotLaterComesBeforeThoseOfTheChild pins that a move does too.
	for i := range min(len(got), len(want), len(original)) {
		if got[i] == original[i] {
			want[i] = original[i]
		}
	}

	m.wantSameLines(got, want)
	m.wantSameLines(m.contents(m.admin.TargetURL, nil), m.contents(m.admin.SourceURL, dumpFlags))
}

var dumpRemarks = regexp.MustCompile(`(?m)^(\\(un)?restrict.*|--.*|)\n`)

func (m *fullMove) dump(url string, flags ...string) string {
	m.t.Helper()
	text, err := exec.Command(m.newest.Program("pg_dump"), append(flags, "--quote-all-identifiers", "--exclude-table", db.StateTable, url)...).Output()
	if err != nil {
		m.t.Fatal("pg_dump:", err)
	}

	return dumpRemarks.ReplaceAllString(string(text), "")
}

// definitions ignores MAINTAIN. Whether ALL of an older source includes that right depends on the installed pg_dump.
// TestMaintainIsComparedOnlyIfBothVersionsKnowIt pins that mqb ignores it too.
func (m *fullMove) definitions(url string) []string {
	text := strings.ReplaceAll(m.dump(url, "--schema-only"), ",MAINTAIN", "")
	return strings.Split(strings.ReplaceAll(text, "SELECT,INSERT,REFERENCES,DELETE,TRIGGER,TRUNCATE,UPDATE", "ALL"), ";\n")
}

// contents has a line for each row and each sequence. The order of inherited columns doesn't matter.
func (m *fullMove) contents(url string, flags []string) (lines []string) {
	for line := range strings.Lines(m.dump(url, append(flags, "--data-only", "--column-inserts")...)) {
		words := strings.FieldsFunc(line, func(c rune) bool { return strings.ContainsRune(" ,();\n", c) })
		if strings.Contains(line, `events" (`) {
			slices.Sort(words)
		}

		lines = append(lines, strings.Join(words, " "))
	}

	slices.Sort(lines)
	return lines
}

func (m *fullMove) wantSameLines(got, want []string) {
	m.t.Helper()
	at := 0
	for at < min(len(got), len(want)) && got[at] == want[at] {
		at++
	}

	if around := func(lines []string) string { return strings.Join(lines[max(0, at-3):min(at+4, len(lines))], "\n") }; at < max(len(got), len(want)) {
		m.t.Errorf("the dump of the target has\n%s\nwant\n%s", around(got), around(want))
	}
}

func (m *fullMove) problems() (problems []db.Problem) {
	m.t.Helper()
	m.require(m.with(func(s *replica.Sync) (err error) {
		problems, err = s.Check(m.t.Context())
		return err
	}))
	return problems
}
