//go:build servers

package seeds

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestAnHTTPServiceChargesOnceThroughACrash(t *testing.T) {
	const example = "../../../examples/http-service/"
	dir, port := t.TempDir(), harness.FreePort(t)
	r := newRoute(t, example+"charges.yaml", fmt.Sprint("PORT=", port), fmt.Sprint("SERVICE=http://127.0.0.1:", port))

	charges, err := os.Create(filepath.Join(r.dir, "charges"))
	fleettest.Must(t, err)
	defer charges.Close()

	service := exec.Command("python3", "-c", readText(t, example+"service.py"))
	service.Dir, service.Env, service.Stdout = dir, append(os.Environ(), r.env...), charges
	fleettest.Must(t, service.Start())
	defer func() { _, _ = service.Process.Kill(), service.Wait() }()
	harness.Eventually(t, time.Minute, func() error {
		conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
		if err == nil {
			_ = conn.Close()
		}

		return err
	})

	r.write(`{"id":"A","amount":5}`, `{"id":"B","amount":0}`, `{"id":"C","amount":-1}`, `{"id":"D","amount":7}`)
	r.crashAt("request.answered=kill")
	r.run()

	expect(t, "charges", r.lines("charges"), "charged A charged D")
	expect(t, "receipts", r.lines("receipts.jsonl"), `{"id": "A", "paid": 5} {"id": "D", "paid": 7}`)
	if refused := r.lines("refused.jsonl"); !strings.Contains(refused, "-1") || strings.Contains(refused, "7}") {
		t.Errorf("refused: %s", refused)
	}
}
