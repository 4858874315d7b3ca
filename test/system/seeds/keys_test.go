//go:build servers

package seeds

import (
	"fmt"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestTheLastChangeOfATransactionWins(t *testing.T) {
	server := harness.Postgres(t)
	shop, replica := server.NewDatabase(t), server.NewDatabase(t)
	harness.PostgresExec(t, shop, readText(t, "orders.sql")+"CREATE PUBLICATION orders FOR TABLE orders; INSERT INTO orders VALUES ('A-1', 'copied')")
	harness.PostgresExec(t, replica, "CREATE TABLE orders (id text PRIMARY KEY, body text, version bigint); CREATE TABLE orders_by_lsn (id text PRIMARY KEY, body text, lsn pg_lsn)")
	r := newRoute(t, "postgres-newer-changes.yaml", "SHOP="+shop, "COPY="+replica)
	r.run()
	harness.PostgresExec(t, shop, `BEGIN; INSERT INTO orders VALUES ('A-2', 'first'); UPDATE orders SET body = 'second';
		UPDATE orders SET body = CASE id WHEN 'A-1' THEN 'last' ELSE 'other' END; COMMIT`)
	r.run()
	for _, table := range []string{"orders", "orders_by_lsn"} {
		expect(t, table, harness.PostgresValue[string](t, replica, strings.Replace(postgresOrders, "orders", table, 1)), lastVersions)
	}
}

// redeliver kills a route between its write and the acknowledgement, and runs it again after afterCrash.
func redeliver(r *guideRoute, broker *harness.MosquittoServer, topic string, afterCrash func() error) {
	r.t.Helper()
	r.run() // creates the session
	client := broker.Client(r.t, "", topic)
	for _, payload := range versions[:2] {
		client.Send(r.t, &paho.Publish{Payload: []byte(payload)})
	}

	r.crashAt("tx.committed=kill,keyed.answered=kill")
	fleettest.Must(r.t, afterCrash())
	r.run()
}

func TestATableAbsorbsWhatAQueueDeliversAgain(t *testing.T) {
	broker, database := harness.Mosquitto(t), harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, database, readText(t, "orders.sql")+`CREATE TABLE attempts (id text);
		CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO attempts VALUES (NEW.id); RETURN NEW; END';
		CREATE TRIGGER note BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION note()`)
	r := newRoute(t, "queue-insert-once.yaml", "MQTT="+broker.URL(), "DATABASE_URL="+database)
	redeliver(r, broker, "orders/sql", func() error { return nil })
	expect(t, "orders", harness.PostgresValue[string](t, database, postgresOrders), firstVersions)
	expect(t, "writes of A-1", harness.PostgresValue[string](t, database, "SELECT count(*)::text FROM attempts WHERE id = 'A-1'"), "2")
}

func TestACollectionAbsorbsWhatAQueueDeliversAgain(t *testing.T) {
	broker, server := harness.Mosquitto(t), harness.Mongo(t)
	orders := server.NewDatabase(t).Collection("orders")
	r := newRoute(t, "queue-id-field.yaml", "MQTT="+broker.URL(), "MONGODB=mongodb://"+server.Addr, "DATABASE="+orders.Database().Name())
	redeliver(r, broker, "orders/documents", func() error {
		if err := orders.FindOne(t.Context(), bson.M{"_id": "A-1"}).Err(); err != nil {
			return fmt.Errorf("A-1 before the repeat: %w", err)
		}

		// A-2 is there in the end only if the messages come again.
		_, err := orders.DeleteOne(t.Context(), bson.M{"_id": "A-2"})
		return err
	})
	expect(t, "documents", storedOrders(t, orders), "string A-1 first, string A-2 other")
}
