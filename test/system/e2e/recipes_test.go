//go:build servers

package e2e

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// recipe is a short example that its test runs several times.
type recipe struct {
	example
	file, programs string
}

const recipeShop = `CREATE TABLE users (id text PRIMARY KEY, email varchar(40) UNIQUE, phone text);
	CREATE TABLE orders (id int PRIMARY KEY, user_id text, tenant int, amount numeric(8,2));
	ALTER TABLE users REPLICA IDENTITY FULL; ALTER TABLE orders REPLICA IDENTITY FULL;
	INSERT INTO users VALUES ('ann', 'ann@example.com', '555');
	INSERT INTO orders VALUES (1, 'ann', 7, 9.50), (2, 'ann', 8, 1);
	CREATE PUBLICATION shop FOR TABLE users, orders`

var recipes = map[string]func(r recipe){
	"csv-to-new-table.sh": func(r recipe) {
		r.write("orders.csv", "id,amount,day,zip\n1,9.00,2026-01-02,01067\n")
		r.run()
		r.expect(r.query("SELECT id + 1, amount * 2, day + 1, zip FROM orders"), "(2,18.00,2026-01-03,01067)")
	},
	"query-to-parquet.sh": func(r recipe) {
		r.exec(recipeShop)
		r.run()
		r.exec("UPDATE orders SET amount = 2 WHERE id = 2")
		r.run()
		r.expect(r.askDuckDB("SELECT id, total * 2 FROM 'report.parquet'"), "(ann,23.00)")
	},
	"masked-copy.sh": func(r recipe) {
		staging := r.example
		staging.database = harness.Postgres(r.t).NewDatabase(r.t)
		env := []string{"STAGING=" + staging.database, "MQB_MASK_KEY=" + strings.Repeat("0123456789abcdef", 4)}

		r.exec(recipeShop)
		r.run(env...)
		r.exec("UPDATE orders SET tenant = 15 - tenant")
		r.run(env...)
		r.expect(staging.query("SELECT o.id, email ~ 'ann@', phone FROM orders o, users"), "(2,f,)")
	},
	"topic-for-each-table.yaml": func(r recipe) {
		r.exec(recipeShop)
		r.run()
		r.expect(r.consume("db.users", 1), `{"id":"ann","email":"ann@example.com","phone":"555"}`)
		r.expect(fmt.Sprint(strings.Count(r.consume("db.orders", 2), "amount")), "2")
	},
	"events-to-table.yaml": func(r recipe) {
		r.produce("signups", `{"id":1,"score":2}`)
		r.run()
		r.send("signups", `{"id":2,"score":2.5,"plan":"pro"}`)
		r.run()
		r.expect(r.query("SELECT id, score::float8, plan FROM signups"), "(1,2,) (2,2.5,pro)")
	},
	"tested-route.yaml": func(r recipe) {
		out := r.output(exec.CommandContext(r.t.Context(), filepath.Join(r.programs, "mqbctl"), "test", r.file))
		r.expect(regexp.MustCompile(`\d+ passed`).FindString(out), "1 passed")
	},
	"database-to-lake.yaml": checkLakeRecipe,
	"search-index.yaml":     checkSearchRecipe,
}

//tier:soak database-to-lake.yaml|search-index.yaml|query-to-parquet.sh
func TestEveryRecipeIsShortAndDoesWhatItSays(t *testing.T) {
	t.Parallel()
	programs := fleettest.Build(t, "")
	for name, check := range recipes {
		t.Run(name, func(t *testing.T) {
			file, err := filepath.Abs("../../../examples/" + name)
			fleettest.Must(t, err)

			if text, err := os.ReadFile(file); err != nil || strings.Count(string(text), "\n") > 15 {
				t.Errorf("want at most 15 lines: %v", err)
			}

			check(recipe{example{t: t, dir: t.TempDir(), kafka: harness.Kafka(t), database: harness.Postgres(t).NewDatabase(t)}, file, programs})
		})
	}
}

func (r recipe) run(env ...string) {
	r.t.Helper()
	cmd := exec.CommandContext(r.t.Context(), filepath.Join(r.programs, "mqbctl"), "run", r.file)
	if filepath.Ext(r.file) == ".sh" {
		cmd = exec.CommandContext(r.t.Context(), "sh", r.file)
	}

	cmd.Env = append(append(os.Environ(), env...), "PATH="+r.programs+":"+os.Getenv("PATH"), "KAFKA="+r.kafka.Addr, "DATABASE_URL="+r.database)
	r.t.Log(r.output(cmd))
}

func (r recipe) output(cmd *exec.Cmd) string {
	r.t.Helper()
	cmd.Dir = r.dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		r.t.Fatalf("%v\n%s", err, out)
	}

	return strings.TrimSpace(string(out))
}

// askDuckDB returns rows in the form of query.
func (r recipe) askDuckDB(sql string) string {
	r.t.Helper()
	const program = `import duckdb, sys
duckdb.sql('SET enable_progress_bar = false')
print(*sorted('(' + ','.join(map(str, row)) + ')' for row in duckdb.sql(sys.argv[1]).fetchall()))`

	return r.output(exec.CommandContext(r.t.Context(), harness.FormatPeers(r.t), "-c", program, sql))
}

// checkLakeRecipe compares the manual's query with the source, after each round of drawn changes.
func checkLakeRecipe(r recipe) {
	store := harness.S3(r.t)
	bucket := store.NewBucket(r.t)
	page, err := os.ReadFile("../../../docs/guides/object-stores.md")
	fleettest.Must(r.t, err)

	// DuckDB would have to download its extension for S3, so it reads the objects in the store's directory.
	current := regexp.MustCompile(`(?s)WITH changes AS[^;]*`).FindString(string(page))
	current = strings.ReplaceAll(current, "s3://lake", filepath.Join(store.DataDir, bucket))

	random := rand.New(rand.NewPCG(1, 2))
	for _, first := range []string{recipeShop, "UPDATE users SET id = 'bob'", "TRUNCATE orders"} {
		r.exec(first + drawOrderChanges(random))
		r.run("BUCKET=" + store.URL(bucket+"/shop"))
		r.expect(r.askDuckDB(current), r.query("SELECT * FROM orders"))
	}

	r.expect(r.askDuckDB(strings.ReplaceAll(current, "=orders", "=users")), r.query("SELECT * FROM users"))
}

func drawOrderChanges(random *rand.Rand) string {
	forms := []string{
		"INSERT INTO orders VALUES (%d, 'ann', 7, %d) ON CONFLICT (id) DO UPDATE SET amount = excluded.amount",
		"UPDATE orders SET id = %[1]d WHERE id = %[2]d AND NOT EXISTS (SELECT FROM orders WHERE id = %[1]d)",
		"DELETE FROM orders WHERE id = %d AND amount < %d",
	}

	var sql strings.Builder
	for range 200 {
		fmt.Fprintf(&sql, ";"+forms[random.IntN(len(forms))], random.IntN(50), random.IntN(50))
	}

	return sql.String()
}

func checkSearchRecipe(r recipe) {
	search := "http://" + harness.Meilisearch(r.t).Addr
	r.exec(`CREATE TABLE books (id int PRIMARY KEY, sold int, body text); ALTER TABLE books ALTER body SET STORAGE EXTERNAL;
		INSERT INTO books VALUES (3, 0, ''); CREATE PUBLICATION books FOR TABLE books`)
	r.run("SEARCH=" + search)
	r.exec("TRUNCATE books; INSERT INTO books VALUES (1, 0, repeat('x', 9000)), (2, 0, '')")
	r.run("SEARCH=" + search)
	r.exec("UPDATE books SET sold = 5; DELETE FROM books WHERE id = 2")
	r.run("SEARCH=" + search)

	request, err := http.NewRequestWithContext(r.t.Context(), http.MethodGet, search+"/indexes/books/documents", nil)
	fleettest.Must(r.t, err)

	request.Close = true
	answer, err := http.DefaultClient.Do(request)
	fleettest.Must(r.t, err)
	defer answer.Body.Close()

	documents, err := io.ReadAll(answer.Body)
	fleettest.Must(r.t, err)
	r.expect(regexp.MustCompile(`\[.*\]`).FindString(string(documents)), `[{"id":1,"sold":5,"body":"`+strings.Repeat("x", 9000)+`"}]`)
}
