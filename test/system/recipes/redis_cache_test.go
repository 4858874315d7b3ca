//go:build servers

package recipes

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// cacheMatches is a condition: Redis has exactly the rows of a query.
func cacheMatches(t *testing.T, redis *harness.RedisServer, url, rows string) func() error {
	return func() error {
		keys, _ := redis.Must(t, "KEYS", "user:*").AsStrSlice()
		values, _ := redis.Must(t, append([]string{"MGET", "none"}, keys...)...).AsStrSlice()

		if differences := harness.PostgresValue[int](t, url, `SELECT count(*) FROM unnest($1::text[], $2::text[]) c(key, value)
			FULL JOIN (`+rows+`) u ON key = 'user:' || u.id WHERE value::jsonb IS DISTINCT FROM to_jsonb(u)`, keys, values[1:]); differences > 0 {
			return fmt.Errorf("%d keys differ from their rows", differences)
		}

		return nil
	}
}

func newUsers(t *testing.T) (url string) {
	url = harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, `CREATE TABLE users (id int PRIMARY KEY, n int, bio text); ALTER TABLE users REPLICA IDENTITY FULL;
		ALTER TABLE users ALTER bio SET STORAGE EXTERNAL; CREATE PUBLICATION cached FOR TABLE users;
		INSERT INTO users SELECT g, 0, CASE WHEN g < 9 THEN repeat('x', 9000) END FROM generate_series(1, 3000) g`)

	return url
}

func TestRedisCache(t *testing.T) {
	t.Parallel()
	shop, redis := newUsers(t), harness.StartRedis(t)
	r := loadRecipe(t, "redis-cache", "postgres://mqb@db/shop", shop, "redis://cache:6379", redis.URL())
	matches := cacheMatches(t, redis, shop, "TABLE users")

	process := r.start("--follow")
	r.await(process, matches)
	harness.PostgresExec(t, shop, "UPDATE users SET n = 1; DELETE FROM users WHERE id % 7 = 0; UPDATE users SET id = -id WHERE id % 5 = 0; UPDATE users SET n = 2")
	r.killWhen(process, func() error { return redis.Do(t.Context(), "GET", "user:-5").Error() })

	harness.PostgresExec(t, shop, "DELETE FROM users WHERE id % 3 = 0; INSERT INTO users VALUES (7, 3)")
	r.run()
	fleettest.Must(t, matches())

	harness.PostgresExec(t, shop, "TRUNCATE users")
	if out, err := r.mqbctl("run", routeFile); err == nil || !strings.Contains(out, "on_truncate: ignore") {
		t.Errorf("after a truncate: %v\n%s", err, out)
	}
}

func TestRedisCacheOfTheRowsThatMatchAFilter(t *testing.T) {
	t.Parallel()
	shop, redis := newUsers(t), harness.StartRedis(t)
	r := loadRecipe(t, "redis-cache", "postgres://mqb@db/shop", shop, "redis://cache:6379", redis.URL(),
		"slot_name: user_cache", "slot_name: filtered", "    output:", "      steps: [{filter: n == 0}]\n    output:")
	r.run()

	harness.PostgresExec(t, shop, "UPDATE users SET n = 1 WHERE id % 2 = 0; UPDATE users SET n = 1 - n, id = -id WHERE id % 3 = 0")
	r.run()
	fleettest.Must(t, cacheMatches(t, redis, shop, "SELECT * FROM users WHERE n = 0")())

	// A reset refills keys, and passes the fence of the earlier series.
	redis.Must(t, "DEL", "user:1")
	if out, err := r.mqbctl("checkpoint", "reset", "user_cache", "--data-dir", ".mqb", "--yes"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	r.run()
	fleettest.Must(t, cacheMatches(t, redis, shop, "SELECT * FROM users WHERE n = 0")())

	// A new route has lower epochs than the fence.
	fleettest.Must(t, os.RemoveAll(filepath.Join(r.dir, ".mqb")))
	harness.PostgresExec(t, shop, "SELECT pg_drop_replication_slot('filtered')")
	harness.PostgresExec(t, shop, "UPDATE users SET n = 0")
	r.run()
	fleettest.Must(t, cacheMatches(t, redis, shop, "TABLE users")())
}

func TestRedisCacheLosesARowThatIsDeletedWhileItsCopyIsInterrupted(t *testing.T) {
	t.Parallel()
	shop, redis := newUsers(t), harness.StartRedis(t)
	r := loadRecipe(t, "redis-cache", "postgres://mqb@db/shop", shop, "redis://cache:6379", redis.URL(),
		"slot_name: user_cache", "slot_name: interrupted", "    output:", "    checkpoint_interval: 1h\n    output:")
	matches := cacheMatches(t, redis, shop, "TABLE users")

	r.killWhen(r.start("--follow"), matches)
	harness.PostgresExec(t, shop, "DELETE FROM users WHERE id % 3 = 0; UPDATE users SET id = -id WHERE id % 5 = 0")
	r.run()
	fleettest.Must(t, matches())
}
