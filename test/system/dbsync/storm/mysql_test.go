//go:build servers

package storm

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/test/harness"
)

const (
	tellersPerBranch = 10
	clients          = 8
)

// mysqlBank is a bank like that of pgbench. Its amounts are decimals, and it also deletes rows and changes keys.
type mysqlBank struct {
	size
	t        *testing.T
	server   *harness.MySQLServer
	database string
	admin    *sql.Conn

	// booking is held for reading by each transaction, so that addTable can run between two of them.
	booking  sync.RWMutex
	hasAudit bool

	isCrashing atomic.Bool
	endLoad    func()
}

func newMySQLBank(t *testing.T, size size) *mysqlBank {
	b := &mysqlBank{size: size, t: t, server: harness.StartMySQL(t, "--binlog-row-metadata=FULL", "--innodb-buffer-pool-size=128M", "--innodb-redo-log-capacity=128M")}
	b.database = b.server.NewDatabase(t)
	b.admin = b.server.Connect(t, b.database)

	numbers := func(count int) string {
		return fmt.Sprintf("WITH RECURSIVE numbers (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers WHERE n + 1 < %d)", count)
	}
	harness.MariaDBExec(t, b.admin, fmt.Sprintf(`SET cte_max_recursion_depth = %[1]d, foreign_key_checks = OFF;
		CREATE TABLE branches (id int PRIMARY KEY, balance decimal(14, 2) NOT NULL);
		CREATE TABLE tellers (id int PRIMARY KEY, branch int NOT NULL, balance decimal(14, 2) NOT NULL, FOREIGN KEY (branch) REFERENCES branches (id));
		CREATE TABLE accounts (id int PRIMARY KEY, branch int NOT NULL, holder varchar(40) NOT NULL, balance decimal(14, 2) NOT NULL,
			FOREIGN KEY (branch) REFERENCES branches (id));
		CREATE TABLE history (id bigint AUTO_INCREMENT PRIMARY KEY, account int NOT NULL, teller int NOT NULL, amount decimal(14, 2) NOT NULL, booked datetime NOT NULL,
			FOREIGN KEY (account) REFERENCES accounts (id), FOREIGN KEY (teller) REFERENCES tellers (id));
		INSERT INTO branches %[2]s SELECT n, 0 FROM numbers;
		INSERT INTO tellers %[3]s SELECT n, n DIV %[4]d, 0 FROM numbers;
		INSERT INTO accounts %[5]s SELECT n, n DIV %[6]d, concat('Zoë ', n), 0 FROM numbers;
		SET foreign_key_checks = ON;
		ANALYZE TABLE accounts`,
		b.branches*accountsPerBranch, numbers(b.branches), numbers(b.branches*tellersPerBranch), tellersPerBranch, numbers(b.branches*accountsPerBranch), accountsPerBranch))
	return b
}

func (b *mysqlBank) url() string { return b.server.URL(b.database) }

func (*mysqlBank) tables() [5]table {
	return [5]table{
		{"accounts", "balance", "id, branch, holder, balance, credit"},
		{"tellers", "balance", "id, branch, balance"},
		{"branches", "balance", "id, balance"},
		{"history", "amount", "id, account, teller, amount, booked"},
		{"audit", "amount", "id, amount"},
	}
}

func (b *mysqlBank) startLoad() {
	ctx, cancel := context.WithCancel(b.t.Context())
	var running sync.WaitGroup
	var begun atomic.Int64
	start, pace := time.Now(), time.Second/time.Duration(b.rate)
	for range clients {
		conn := b.server.Connect(b.t, b.database)
		// Without locks on gaps, the transactions of the clients can't deadlock.
		harness.MariaDBExec(b.t, conn, "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
		running.Go(func() {
			for ctx.Err() == nil && wait.Sleep(ctx, time.Until(start.Add(time.Duration(begun.Add(1))*pace))) == nil {
				if err := b.book(conn); err != nil {
					if !b.isCrashing.Load() {
						b.t.Error("the load:", err)
					}

					return
				}
			}
		})
	}

	b.endLoad = func() { cancel(); running.Wait() }
	b.t.Cleanup(b.endLoad)
}

// book runs one transaction.
func (b *mysqlBank) book(conn *sql.Conn) error {
	b.booking.RLock()
	defer b.booking.RUnlock()

	account, teller := rand.IntN(b.branches*accountsPerBranch), rand.IntN(b.branches*tellersPerBranch)
	amount := fmt.Sprintf("%.2f", float64(rand.IntN(1_000_000)-500_000)/100)
	statements := fmt.Sprintf(`BEGIN;
		UPDATE accounts SET balance = balance + %[1]s WHERE id = %[2]d;
		UPDATE tellers SET balance = balance + %[1]s WHERE id = %[3]d;
		INSERT INTO history (account, teller, amount, booked) VALUES (%[2]d, %[3]d, %[1]s, now());`, amount, account, teller)

	// Some transactions replace or move the teller's first entry. The lock on the teller protects it.
	first := fmt.Sprintf("SET @entry = (SELECT min(id) FROM history WHERE teller = %d AND id > 0);", teller)
	switch rand.IntN(20) {
	case 0:
		statements += first + `SELECT amount INTO @amount FROM history WHERE id = @entry; DELETE FROM history WHERE id = @entry;` +
			fmt.Sprintf("INSERT INTO history (account, teller, amount, booked) VALUES (%d, %d, @amount, now());", account, teller)
	case 1:
		statements += first + "UPDATE history SET id = -id WHERE id = @entry;"
	}

	if b.hasAudit {
		statements += "INSERT INTO audit (amount) VALUES (" + amount + ");"
	}

	statements += fmt.Sprintf("UPDATE branches SET balance = balance + %s WHERE id = %d; COMMIT", amount, teller/tellersPerBranch)
	_, err := conn.ExecContext(context.Background(), statements)
	return err
}

func (b *mysqlBank) stopLoad() { b.endLoad() }

func (b *mysqlBank) crash() {
	b.isCrashing.Store(true)
	b.server.Process().Kill()
	b.endLoad()
	b.isCrashing.Store(false)

	b.server.Restart(b.t)
	b.admin = b.server.Connect(b.t, b.database)
	b.startLoad()
}

func (b *mysqlBank) addColumn() {
	// ALTER TABLE also locks the tables that foreign keys link, and could deadlock with a transaction.
	b.booking.Lock()
	defer b.booking.Unlock()
	harness.MariaDBExec(b.t, b.admin, "ALTER TABLE accounts ADD COLUMN credit int NOT NULL DEFAULT 500")
}

func (b *mysqlBank) addTable() {
	b.booking.Lock()
	defer b.booking.Unlock()
	harness.MariaDBExec(b.t, b.admin, "CREATE TABLE audit (id bigint AUTO_INCREMENT PRIMARY KEY) SELECT amount FROM history")
	b.hasAudit = true
}

func (b *mysqlBank) transactions() int64 {
	return harness.MariaDBValue[int64](b.t, b.admin, "SELECT count(*) FROM history")
}

func (b *mysqlBank) checksum(of table) string {
	return harness.MariaDBValue[string](b.t, b.admin, fmt.Sprintf(`SELECT concat(count(*), ' rows, sum ',
		sum(cast(conv(left(sha2(concat_ws('|', %s), 256), 8), 16, 10) AS unsigned))) FROM %s`, of.columns, of.name))
}
