//go:build servers

package rows_test

import (
	"fmt"
	"maps"
	"testing"
)

// A mirror must find its own rows again, whatever the output has made of the values that its filter compares.
//
//tier:soak
func TestMirrorFindsItsRowsWithEachTypeOfValue(t *testing.T) {
	h, source := &history{name: newTableName(), source: postgresSystem}, judgeDatabase(t)
	source.execute(t, "CREATE TABLE "+h.name+` (id int PRIMARY KEY, word varchar(9) DEFAULT 'EU', odd varchar(9) DEFAULT 'é''\%', digits varchar(9) DEFAULT '01',
		padded char(3) DEFAULT 'eu', amount numeric(5,2) DEFAULT 1, ratio real DEFAULT 1, flag bool DEFAULT true, day date DEFAULT '2024-02-29', at timestamptz,
		uid uuid DEFAULT 'a0000000-0000-0000-0000-000000000001', feeling mood DEFAULT 'ok', doc jsonb DEFAULT 'null', quoted jsonb DEFAULT '"eu"', list text[] DEFAULT '{eu,NULL}')`)
	t.Cleanup(func() { source.drop(t, h.name) })
	source.execute(t, "INSERT INTO "+h.name+" VALUES (1), (2), (3)")

	const filter = `word != "eu" and word in ["EU", "much too long"] and odd != "É" and odd == "é'\%" and digits == 1 and padded != "eu" and padded == "eu " and amount == 1 and ` +
		`ratio == 1 and flag and flag != false and day == "2024-02-29" and at == null and uid == "a0000000-0000-0000-0000-000000000001" and ` +
		`uid != "A0000000-0000-0000-0000-000000000001" and feeling in ["ok", "none"] and feeling != "OK" and doc == null and quoted == "eu" and list != null and list != "eu"`

	routes, targets := settings{}, map[string]database{}
	for i, s := range []*system{postgresSystem, mysqlSystem, mariaDBSystem, sqliteSystem, mongoSystem} {
		name, target := fmt.Sprint(h.name, "_", i), s.connect(t).created
		t.Cleanup(func() { target.drop(t, name) })

		input, _ := h.input(t, name)
		input["steps"] = []settings{{"filter": filter}}
		output := target.output(t, name, &table{key: []*column{{name: "id"}}}, true)
		routes[name], targets[name] = settings{"input": input, "output": output, "exit_on_empty": true}, target
	}

	clusters := []*localCluster{newLocalCluster(t, routes)}
	for i, statement := range []string{"TABLE %s", "UPDATE %s SET flag = false WHERE id = 1", "UPDATE %[1]s SET id = 4 WHERE id = 3; DELETE FROM %[1]s WHERE id = 2", "TRUNCATE %s"} {
		source.execute(t, fmt.Sprintf(statement, h.name))
		report := runClusters(t, clusters)

		if i == 0 { // mqb creates columns with an exact collation
			mysqlSystem.connect(t).created.(*sqlDatabase).execute(t, "ALTER TABLE "+h.name+"_1 MODIFY word varchar(9) COLLATE utf8mb4_general_ci")
		}

		for name := range maps.Keys(routes) {
			if rows, _ := targets[name].read(t, name); len(rows) != 3-i || report.failures[name] != "" {
				t.Fatalf("%s has %d rows after %s: %s %s", name, len(rows), statement, report.failures[name], report.warnings[name])
			}
		}
	}
}
