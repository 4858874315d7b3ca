//go:build servers

package recipes

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMQTTSensorsIntoATable(t *testing.T) {
	t.Parallel()
	broker, url := harness.StartMosquitto(t), harness.Postgres(t).NewDatabase(t)
	r := loadRecipe(t, "mqtt-sensors", "mqtt://localhost:1883", broker.URL(), "postgres://app@localhost/home", url)

	page, err := os.ReadFile(filepath.Join(pagesDir, "mqtt-sensors.md"))
	fleettest.Must(t, err)
	_, create, _ := strings.Cut(string(page), "```sql\n")
	create, _, _ = strings.Cut(create, "```")
	harness.PostgresExec(t, url, create)

	// A retained message shows when the route has subscribed.
	broker.Client(t, "", "sensors/hall/battery").Send(t, &paho.Publish{Payload: []byte("100"), Retain: true})
	first := r.start("--follow")
	r.await(first, postgresSays(t, url, "SELECT count(*) > 0 FROM readings WHERE (room, sensor, value) = ('hall', 'battery', 100)", "true"))

	kitchen, sent := broker.Client(t, "", "sensors/kitchen/temp"), 0
	measure := func(times int) {
		for range times {
			sent++
			kitchen.Send(t, &paho.Publish{Payload: fmt.Appendf(nil, "%d.50", sent)})
		}
	}

	someAreStored := postgresSays(t, url, "SELECT count(*) > 50 FROM readings", "true")
	r.killWhen(first, func() error {
		err := someAreStored()
		measure(20)

		return err
	})

	kitchen.Send(t, &paho.Publish{Payload: []byte("ON")})
	measure(50)

	second := r.start("--follow")
	r.await(second, postgresSays(t, url, "SELECT (count(DISTINCT value), max(value)) FROM readings WHERE (room, sensor) = ('kitchen', 'temp')", fmt.Sprintf("(%d,%d.50)", sent, sent)))
	r.await(second, func() error {
		if letters, _ := os.ReadFile(filepath.Join(r.dir, "refused.jsonl")); !strings.Contains(string(letters), "ON") {
			return fmt.Errorf("the dlq has %q", letters)
		}

		return nil
	})
}
