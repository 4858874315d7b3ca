//go:build servers

package seeds

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// repeatedOrders has the order A-1 twice.
var repeatedOrders = []string{`{"order_id":"A-1"}`, `{"order_id":"A-2"}`, `{"order_id":"A-1"}`}

const distinctOrders = `{"order_id":"A-1"} {"order_id":"A-2"}`

func TestALineHasTheSameIDWhenItIsReadAgain(t *testing.T) {
	r := newRoute(t, "identity.yaml")
	r.write(repeatedOrders...)

	for range 2 {
		r.run()
		ids := regexp.MustCompile(`"message_id":"[^"]*"`).FindAllString(r.lines("identified.jsonl"), -1)
		expect(t, "ids", strings.Join(ids, " "), `"message_id":"A-1" "message_id":"A-2" "message_id":"A-1"`)
		r.forget()
		fleettest.Must(t, os.Remove(filepath.Join(r.dir, "identified.jsonl")))
	}
}

func TestDeduplicationSkipsLinesThatAreReadAgain(t *testing.T) {
	r := newRoute(t, "deduplicate-by-identity.yaml", "STATE="+t.TempDir())
	r.write(repeatedOrders...)
	r.crash()
	r.run()
	expect(t, "handled orders", r.lines("handled.jsonl"), distinctOrders)

	r.forget()
	fleettest.Must(t, os.Remove(filepath.Join(r.dir, "handled.jsonl")))
	r.run()
	expect(t, "orders handled again", r.lines("handled.jsonl"), "")
}

// In the wrong order, the route must say so instead of removing no duplicates.
func TestDeduplicationBeforeTheIDIsRefused(t *testing.T) {
	r := newRoute(t, "deduplicate-by-identity.yaml", "STATE="+t.TempDir())
	text := readText(t, "deduplicate-by-identity.yaml")
	line := regexp.MustCompile(`(?m)^    - id: .*\n`).FindString(text)
	text = strings.Replace(strings.Replace(text, line, "", 1), "  middlewares:\n", "  middlewares:\n"+line, 1)
	r.file = fleettest.Write(t, r.dir, "reversed.yaml", text)
	r.write(repeatedOrders...)
	out, err := r.start()
	if err == nil || !strings.Contains(string(out), "${metadata:mqb.id} is missing") {
		t.Errorf("%v: %s", err, out)
	}

	expect(t, "handled orders", r.lines("handled.jsonl"), "")
}
