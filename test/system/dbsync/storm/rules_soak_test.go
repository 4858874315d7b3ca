//go:build servers && soak

package storm

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// secretMark is in each masked text, and in the key.
const secretMark = "s3cr3t@"

// ruledBank has hashed keys of accounts, and accounts outside the filter, which would upset the sums. Each
// transaction also changes a customer, who may enter or leave another filter.
type ruledBank struct {
	bank
	exec func(statements string)
	// key is that of the accounts, and reference its column in the history.
	key, reference string
}

func TestRulesHoldForPgbenchInAStorm(t *testing.T) {
	s := newRuledStorm(t)
	source := newPgbench(t, s.size, false)
	b := ruledBank{source, func(sql string) { harness.PostgresExec(t, source.database, sql) }, "aid", "aid"}

	b.prepare()
	b.exec(`INSERT INTO pgbench_accounts (aid, abalance) SELECT -n, 5 FROM generate_series(1, 100) n;
		CREATE FUNCTION visit() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN ` + visitSQL("NEW.tid", "NEW.aid") + `; RETURN NULL; END$$;
		CREATE TRIGGER visit AFTER INSERT ON pgbench_history FOR EACH ROW EXECUTE FUNCTION visit()`)
	b.run(s)
}

func TestRulesHoldForMySQLInAStorm(t *testing.T) {
	s := newRuledStorm(t)
	source := newMySQLBank(t, s.size)
	b := ruledBank{bank: source, key: "id", reference: "account", exec: func(sql string) {
		source.booking.Lock()
		defer source.booking.Unlock()
		harness.MariaDBExec(t, source.admin, sql)
	}}

	b.prepare()
	b.exec(`INSERT INTO accounts (id, branch, holder, balance) SELECT -1 - id, 0, '', 5 FROM tellers;
		CREATE TRIGGER visit AFTER INSERT ON history FOR EACH ROW ` + visitSQL("NEW.teller", "NEW.account"))
	b.run(s)
}

func newRuledStorm(t *testing.T) *storm {
	fleettest.Must(t, os.Setenv("MQB_MASK_KEY", secretMark+"0123456789"))
	return newStorm(t, 1)
}

// visitSQL changes a customer that the lock of the teller protects.
func visitSQL(teller, account string) string {
	return fmt.Sprintf("UPDATE customers SET tenant = %[2]s %% 3, email = concat('%[3]s', %[2]s) WHERE id = %[1]s * 50 + %[2]s %% 50", teller, account, secretMark)
}

func (b ruledBank) prepare() {
	b.exec(fmt.Sprintf(`ALTER TABLE %[1]s ADD owner varchar(20); UPDATE %[1]s SET owner = concat('%[3]s', %[2]s); CREATE UNIQUE INDEX owners ON %[1]s (owner);
		CREATE TABLE customers (id int PRIMARY KEY, tenant int, email varchar(200), phone varchar(20));
		INSERT INTO customers SELECT %[2]s, %[2]s %% 3, owner, owner FROM %[1]s WHERE %[2]s < 5000`, b.tables()[0].name, b.key, secretMark))
}

func (b ruledBank) tables() [5]table {
	tables := b.bank.tables()
	tables[0].columns = strings.TrimPrefix(tables[0].columns, b.key+", ")
	tables[3].columns = strings.Replace(tables[3].columns, b.reference+", ", "", 1)
	return tables
}

func (b ruledBank) checksum(of table) string {
	if of == b.tables()[0] {
		of.name += " WHERE " + b.key + " >= 0"
	}

	return b.bank.checksum(of)
}

// addColumn is called while the owner is frozen.
func (b ruledBank) addColumn() {
	b.bank.addColumn()
	b.exec("ALTER TABLE " + b.tables()[0].name + " RENAME COLUMN owner TO contact")
}

func (b ruledBank) run(s *storm) {
	accounts, history := b.tables()[0], b.tables()[3]
	s.bank, s.inputKeys = b, fmt.Sprintf(`, where: ["%[1]s: %[2]s >= 0", "customers: tenant == 1"], mask_key: "${MQB_MASK_KEY}",
        mask: [%[1]s.%[2]s=hash, %[1]s.owner=hash, %[3]s.%[4]s=hash, customers.email=hash, customers.phone=null]`, accounts.name, b.key, history.name, b.reference)
	s.run(planStrikes(s.strikes, afterRange+kill, afterReveal+freeze))

	for where, join := range map[string]table{
		"":                  {name: fmt.Sprintf("%s h JOIN %s a ON a.%s = h.%s", history.name, accounts.name, b.key, b.reference), columns: history.amount + ", " + accounts.amount},
		" WHERE tenant = 1": {name: "customers c LEFT JOIN " + accounts.name + " ON contact = email", columns: "c.id, tenant, " + accounts.amount},
	} {
		got := postgresChecksum(s.t, s.to, join)
		if join.name += where; got != b.checksum(join) {
			s.t.Errorf("%s has %s in the target, want %s", join.name, got, b.checksum(join))
		}
	}

	s.searchSecrets()
}

func (s *storm) searchSecrets() {
	dump, err := fleet.Run(s.t.Context(), s.target.Program("pg_dump"), s.to)
	fleettest.Must(s.t, err)

	// The target's files also have the rows that were deleted or rolled back.
	onDisk, _ := fleet.Run(s.t.Context(), "grep", "-rhoaF", "-m1", secretMark, harness.PostgresValue[string](s.t, s.to, "SHOW data_directory"))

	texts := map[string]string{"dump": string(dump), "disk": string(onDisk), "log of the target": s.target.Process().Log()}
	for _, node := range nodes {
		texts["log of "+node] = s.fleet.Log(node)
	}

	for name, text := range texts {
		if s.t.Logf("the %s has %d bytes to search", name, len(text)); strings.Contains(text, secretMark) {
			s.t.Errorf("the %s has a masked value", name)
		}
	}
}
