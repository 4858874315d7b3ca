package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/demo/count"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// These limits keep the files of a demo that is left running below 300 MB.
const (
	keptFlowTime = 8 * time.Hour
	// keptRows are added to each file of orders in each feedInterval.
	keptRows = 8
	// keptParts of each partition stay after they were counted.
	keptParts = 20
)

// paymentsSpec is a second route, which gives the console steps and dead letters to show.
func paymentsSpec(w workspace) string {
	return fmt.Sprintf(`routes:
  payments:
    input:
      file: {path: %q, format: csv}
      steps:
        - filter: status != "test"
        - cast: {amount: "decimal(12,2)", paid_on: date}
        - mask: {fields: [card], keep_last: 4}
    output:
      file: {path: %q, format: raw, name_by: source_position}
      steps:
        - dlq: {endpoint: {file: {path: %q, format: json}}}
    shared_storage: true
    roll: {age: 4s}
`, w.file("payments.csv"), w.file("payments"), w.file("rejected-payments.jsonl"))
}

// firstPayments has five rows that the route can't cast.
const firstPayments = `id,status,amount,paid_on,card
1,paid,19.90,2026-03-02,4111111111111111
2,test,1.00,2026-03-02,4242424242424242
3,paid,12 EUR,2026-03-02,5555555555554444
4,paid,240.00,2026-03-02,4012888888881881
5,paid,7.25,yesterday,4111111111111111
6,refunded,54.10,2026-03-03,5105105105105100
7,paid,"8,50",2026-03-03,4242424242424242
8,test,1.00,2026-03-03,4242424242424242
9,paid,99.00,2026-02-30,5555555555554444
10,paid,free,2026-03-03,4012888888881881
`

func paymentRow(id int) []byte {
	status := "paid"
	if id%5 == 0 {
		status = "test"
	}

	return fmt.Appendf(nil, "%d,%s,%d.%02d,%s,411111111111%04d\n", id, status, id*37%300, id*13%100, time.Now().Format(time.DateOnly), id*7919%10_000)
}

// keepRunning hands the cluster to the user, and continues to count until ctx ends.
func (d *demo) keepRunning(ctx context.Context, counter *count.Counter) error {
	if err := d.invite(ctx); err != nil && ctx.Err() == nil {
		return err
	}

	d.startTask(func() error { return d.keepFeeding(ctx) })
	for range wait.Poll(ctx, pollInterval) {
		if err := errors.Join(counter.Update(), counter.Prune(keptParts)); err != nil {
			return err
		}

		d.board.continueCount(writtenRows(counter), counter.Result(0))
	}

	if cause := context.Cause(ctx); !errors.Is(cause, errInterrupted) {
		return cause
	}

	if result := counter.Result(0); result.Lost > 0 || result.Doubled > 0 {
		return errMiscount
	}

	return nil
}

// invite starts the second route, and shows how to reach the cluster.
func (d *demo) invite(ctx context.Context) error {
	settings := fmt.Sprintf("export MQBCTL_SERVER=%s MQBCTL_TOKEN_FILE=%s", d.nodes[0].address, shellWord(d.workspace.access().TokenFile))
	err := errors.Join(os.WriteFile(d.workspace.path("env"), []byte(settings+"\n"), 0o600), appendFile(d.workspace.file("payments.csv"), []byte(firstPayments)))
	if err != nil {
		return err
	}

	if err := d.applyRoute(ctx, paymentsSpec(d.workspace)); err != nil {
		return err
	}

	return d.await(ctx, "the console is open", func(ctx context.Context, cl *client.Client) (bool, error) {
		url, err := cl.ConsoleURL(ctx)
		if err == nil {
			d.board.invite(invitation{consoleURL: url, settingsFile: shortPath(d.workspace.path("env"))})
		}

		return true, err
	})
}

func (d *demo) keepFeeding(ctx context.Context) error {
	payment := strings.Count(firstPayments, "\n")
	flowing, cancel := context.WithTimeout(ctx, keptFlowTime)
	defer cancel()

	for range wait.Ticks(flowing, feedInterval) {
		if err := errors.Join(d.orders.growTo(d.orders.rows+keptRows), appendFile(d.workspace.file("payments.csv"), paymentRow(payment))); err != nil {
			return err
		}

		payment++
	}

	if ctx.Err() == nil {
		d.board.tell(tonePlain, "The input stops growing, so that it doesn't fill your disk.")
	}

	return nil
}

// shortPath returns a path in the temporary directory for a shell. That of macOS is too long for the picture.
func shortPath(path string) string {
	const maxLength = 60
	if rest, ok := strings.CutPrefix(path, filepath.Clean(os.Getenv("TMPDIR"))+"/"); ok && len(path) > maxLength {
		return `"$TMPDIR"/` + rest
	}

	return shellWord(path)
}

// shellWord quotes a path if a shell would change it.
func shellWord(path string) string {
	if !strings.ContainsAny(path, " \t\n'\"\\$`&|;<>()*?[]{}!#") {
		return path
	}

	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}
