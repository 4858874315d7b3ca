//go:build servers && soak

package histories

import (
	"bufio"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

// One sync follows each migration. The other is stopped after an early one, and continues at the end.
func TestTheMigrationsOfWagtailNeedNobody(t *testing.T) {
	const stopAfter = "wagtailcore.0002_initial_data"

	p := &player{stage: newStages(t, findProgram(t), postgres, "postgres,postgres", 1)[0]}
	p.writer.database, p.writer.leavesIdentities = p.source, true

	live := &follower{process: p.syncInto(p.targets[0], "live"), reader: reader{target: p.targets[0]}}
	stopped := &follower{process: p.syncInto(p.targets[1], "stopped"), reader: reader{target: p.targets[1]}}
	defer func() {
		_ = live.end(syscall.SIGKILL, p.patience)
		_ = stopped.end(syscall.SIGKILL, p.patience)
	}()

	must := func(err error) {
		t.Helper()
		if cause, ok := err.(*failure); ok {
			t.Fatalf("%v\n%s\n%s", cause, cause.detail, lastLines(cause.log, 20))
		} else if err != nil {
			t.Fatal(err)
		}
	}

	drainAndCompare := func(f *follower) {
		t.Helper()
		p.followers = []*follower{f}
		must(p.writer.readCatalog())
		must(p.writer.commit())
		must(p.drain())
	}

	count := 0
	migrateWagtail(t, p.source.url, func(name string) {
		count++
		must(live.start())
		harness.Eventually(t, p.patience, func() error {
			must(p.inspect(live))
			if applied, err := p.targets[0].query("SELECT id FROM django_migrations"); len(applied.rows) < count {
				return fmt.Errorf("the target lacks %s (%v)\n%s", name, err, lastLines(live.log(), 20))
			}

			return nil
		})

		if name == stopAfter {
			drainAndCompare(stopped)
		}
	})

	if stopped.latest == nil {
		t.Fatalf("no migration is named %s", stopAfter)
	}

	drainAndCompare(live)
	drainAndCompare(stopped)

	tables := p.writer.latest().tables
	for _, table := range filter(tables, func(t tableState) bool { return len(t.rows) == 0 }) {
		t.Errorf("%s has no rows, so it proves nothing", table.name)
	}

	t.Logf("%d migrations, %d equal tables", count, len(tables))
}

// migrateWagtail calls applied after each migration.
func migrateWagtail(t *testing.T, url string, applied func(name string)) {
	python := harness.PythonProgram(t, "wagtail-7.0.10", "python", "wagtail==7.0.10", "django==5.2.20", "django-taggit==6.1.0",
		"django-allauth[socialaccount,mfa]==65.23.4", "django-oauth-toolkit==3.4.2", "psycopg[binary]==3.3.11")

	var log strings.Builder
	cmd := exec.CommandContext(t.Context(), python, "testdata/migrate.py", url)
	cmd.Stderr = &log

	// These fail only without file descriptors, and then Start does too.
	input, _ := cmd.StdinPipe()
	output, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	for lines := bufio.NewScanner(output); lines.Scan(); {
		applied(lines.Text())
		fmt.Fprintln(input)
	}

	if err := cmd.Wait(); err != nil {
		t.Fatalf("migrate: %v\n%s", err, &log)
	}
}
