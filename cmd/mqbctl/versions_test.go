package main

import (
	"fmt"
	"strings"
	"testing"
)

// wantOutput checks the exit code of a command, and that it has printed some texts.
func wantOutput(t *testing.T, got result, code int, texts ...string) {
	t.Helper()
	printed := strings.Join(strings.Fields(got.out+got.err), " ")
	for _, text := range texts {
		if !strings.Contains(printed, text) {
			t.Errorf("%q is missing in:\n%s%s", text, got.out, got.err)
		}
	}

	if got.code != code || strings.Contains(printed, "hunter") {
		t.Fatalf("exit code %d, want %d and no password:\n%s%s", got.code, code, got.out, got.err)
	}
}

func loadRoute(password, more string) string {
	return fmt.Sprintf(`routes:
  load:
    shared_storage: true
    input: {file: {path: /in/orders.jsonl}}
    output: {sqlx: {url: "postgres://app:%s@127.0.0.1/shop", table: t, columns: auto}}
    %s
`, password, more)
}

func TestDryRunVersionsAndRollbackShowChangesWithoutSecrets(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	wantOutput(t, n.runCtl(t, loadRoute("hunter1", "batch_size: 10"), "apply", "-"), 0, "load created")
	wantOutput(t, n.runCtl(t, "", "rollback", "load"), 5, "it has no earlier version")

	secret := `~ output.sqlx.url: "postgres://app:***@127.0.0.1/shop" (its secret changes)`
	wantOutput(t, n.runCtl(t, loadRoute("hunter2", "concurrency: 2"), "apply", "-", "--dry-run"), 0, "- batch_size: 10", "+ concurrency: 2", secret)
	weaker := "load: {input: {file: {path: /in/orders.jsonl}}, output: {http: {url: 'http://127.0.0.1/'}}}"
	wantOutput(t, n.runCtl(t, weaker, "apply", "-", "--dry-run"), 5, "! the guarantee gets weaker: exactly-once becomes at-least-once")

	wantOutput(t, n.runCtl(t, loadRoute("hunter2", "batch_size: 20"), "apply", "-"), 0, "load changed 2")
	wantOutput(t, n.runCtl(t, "", "rollback", "load"), 0, "load changed 3", "- batch_size: 20 + batch_size: 10", secret)
	wantOutput(t, n.runCtl(t, "", "versions", "load", "--diff"), 0, "anybody exactly-once created", "rollback to 1: ", "generation 2:", secret)
	wantOutput(t, n.runCtl(t, "", "versions", "load", "-o", "json"), 0, `"generation": 3`)
	wantOutput(t, mqbctl(t, "", "__complete", "--server", n.addr, "rollback", "load", "--to", ""), 0, "1 2 3")
}

func TestOutboxPairIsAppliedRolledBackAndPrunedTogether(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	const other = "\n  other: {input: {static: x}, output: {null: {}}}\n"
	file := fmt.Sprintf("routes:\n  pair: {delivery_mode: shared_outbox, batch_size: 10, outbox: {url: 'sqlite://%s/outbox.db'}, input: {static: x}, output: {null: {}}}", t.TempDir())
	wantOutput(t, n.runCtl(t, file+other, "apply", "-", "--atomic"), 0, "pair created", "other created")
	wantOutput(t, n.runCtl(t, strings.Replace(file, "size: 10", "size: 20", 1), "apply", "-", "--atomic", "--prune"), 0, "pair changed", "other deleted")
	wantOutput(t, n.runCtl(t, "", "routes", "pair.outbox", "-o", "json"), 0, "batch_size: 20")

	wantOutput(t, n.runCtl(t, "", "rollback", "pair.outbox"), 5, "name route pair")
	wantOutput(t, n.runCtl(t, "", "rollback", "pair"), 0, "pair changed 3")
	wantOutput(t, n.runCtl(t, "", "routes", "pair.outbox", "-o", "json"), 0, "batch_size: 10")

	wantOutput(t, n.runCtl(t, "routes:"+other, "apply", "-", "--atomic", "--prune"), 5, "other skipped", "pair refused")
	wantOutput(t, n.runCtl(t, "routes:"+other, "apply", "-", "--prune"), 0, "other created", "pair deleted")
	if routes := n.runCtl(t, "", "routes"); strings.Contains(routes.out, "pair") {
		t.Errorf("after the prune:\n%s", routes.out)
	}
}
