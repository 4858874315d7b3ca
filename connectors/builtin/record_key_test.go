package builtin_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

func TestAKeyFromTheRecordAbsorbsRepeats(t *testing.T) {
	t.Parallel()
	const (
		most, least, effectively, exactly = route.AtMostOnce, route.AtLeastOnce, route.EffectivelyOnce, route.ExactlyOnce

		queue   = `mqtt: {url: h, topic: a}`
		lossy   = `mqtt: {url: h, topic: a, qos: 0}`
		kafka   = `kafka: {url: "b:9092", topic: t, group_id: g}`
		copying = `postgres_cdc: {url: "postgres://h/d", publication: p, consume: capture_all}`
		random  = `static: '{"id": "${gen:uuid}"}'`
		lookup  = `lookup: {from: {http: {url: "http://h"}}, into: `

		house    = `clickhouse: {url: "http://h", table: t}`
		required = house + "}\nrequired_delivery: effectively-once\n#"
	)
	with := func(input string, middlewares string) string { return input + ", middlewares: [" + middlewares + "]" }
	mongo := func(keys string) string { return `mongodb: {url: "mongodb://h", database: d, ` + keys + `}` }
	query := func(scheme, sql string) string {
		return fmt.Sprintf(`sqlx: {url: "%s://h/d", insert_query: %q}`, scheme, sql)
	}
	insert := func(id, clause string) string {
		return query("postgres", "INSERT INTO t (id, n) VALUES ("+id+", ${payload:n}) ON CONFLICT "+clause)
	}

	byID, once := mongo("id_field: id"), insert("${payload:id}", "(id) DO NOTHING")
	for _, c := range []struct {
		input, output string
		want          route.Guarantee
	}{
		{queue, byID, effectively},
		{queue, once, effectively},
		{copying, byID, effectively},
		{kafka, once, exactly},
		{lossy, byID, most},
		{lossy, once, most},
		{random, byID, least},
		{queue, mongo("format: raw"), least},
		{queue, mongo("format: raw, key: id"), effectively},
		{queue, `mongodb: {url: "mongodb://h/?replicaSet=r", database: d, id_field: id}`, effectively},
		{queue, `sqlx: {url: "postgres://h/d", table: t, columns: auto, key: id}`, effectively},

		{queue, mongo(`id_field: "${message:id}"`), least},
		{queue, mongo(`id_field: "${metadata:mqb.id}"`), least},
		{with(queue, `id: "${payload:id}"`), mongo(`id_field: "${metadata:mqb.id}"`), effectively},
		{with(queue, `{id: "${payload:at}"}, {transform: {expression: "{at: rand(9)}"}}`), mongo(`id_field: "${metadata:mqb.id}"`), least},
		{with(queue, `transform: {expression: "{at: rand(9)}"}, id: "${payload:at}"`), mongo(`id_field: "${metadata:mqb.id}"`), effectively},
		{copying, mongo(`id_field: "${metadata:postgres.key}"`), effectively},
		{copying, mongo(`id_field: "${metadata:mqb.version}"`), least},

		{with(queue, `transform: {expression: "{id: number(k), at: d()}"}`), byID, effectively},
		{with(kafka, `transform: {expression: "{id: rand(9)}"}`), byID, least},
		{with(queue, `transform: {expression: "{id: meta.tag}"}`), byID, least},
		{with(queue, `transform: {mapping: {id: "${metadata:tag}"}}`), byID, least},
		{with(queue, `transform: {mapping: {id: k, m: "${metadata:tag}"}}`), byID, effectively},
		{with(kafka, `transform: {expression: "merge([{id: id}, {n: rand(9)}])"}`), byID, effectively},
		{with(kafka, `transform: {expression: "merge([$root, {n: rand(9)}])"}`), byID, effectively},
		{with(kafka, `transform: {expression: "merge([$root, {ID: rand(9)}])"}`), byID, least},
		{with(kafka, `transform: {expression: "n > 1 ? {id: id, n: rand(9)} : {id: k}"}`), byID, effectively},
		{with(kafka, `transform: {expression: "rand(9) > 1 ? {id: id} : {id: k}"}`), byID, least},
		{with(queue, lookup+"user}"), byID, effectively},
		{with(queue, lookup+"id}"), byID, least},
		{with(queue, "transform: {mapping: {id: user.id}}, "+lookup+"user}"), byID, least},
		{with(kafka, `deduplication: {store: "memory://m", ttl_seconds: 9}`), once, effectively},
		{queue, with(byID, "pack: {}"), least},

		{queue, insert("${payload:id}::uuid", "DO NOTHING"), effectively},
		{queue, insert("lower(${payload:id})", "ON CONSTRAINT k DO NOTHING"), effectively},
		{queue, insert("${payload:id}", "(id) DO UPDATE SET n = EXCLUDED.n, at = now()"), effectively},
		{queue, insert("${payload:id}", "(id) DO UPDATE SET n = greatest(t.n, excluded.n)"), effectively},
		{queue, insert("${payload:id}", "(id) DO UPDATE SET n = t.n + excluded.n"), least},
		{queue, insert("${payload:id}", "(id) DO UPDATE SET n = excluded.n, previous = t.n"), least},
		{queue, insert("${payload:id}", "(id) WHERE n > 0 DO NOTHING"), least},
		{queue, insert("${payload:id}", "(serial) DO NOTHING"), least},
		{queue, insert("${message:id}", "(id) DO NOTHING"), least},
		{queue, insert("gen_random_uuid()", "(id) DO NOTHING"), least},
		{queue, insert("gen_random_uuid()", "(n) DO NOTHING"), effectively},
		{queue, insert("CURRENT_TIMESTAMP", "DO NOTHING"), least},
		{queue, insert("DEFAULT", "(id) DO NOTHING"), least},
		{queue, query("postgres", "INSERT INTO t (id) VALUES (${payload:id})"), least},
		{queue, query("mysql", "INSERT INTO t (id, n) VALUES (${payload:id}, ${payload:n}) ON DUPLICATE KEY UPDATE n = VALUES(n)"), effectively},
		{queue, query("mysql", "INSERT INTO t (id, n) VALUES (${payload:id}, ${payload:n}) AS new ON DUPLICATE KEY UPDATE n = new.n"), effectively},
		{queue, query("mysql", "INSERT INTO t (id) VALUES (${payload:id}) ON DUPLICATE KEY UPDATE n = n + 1"), least},
		{queue, query("mysql", "INSERT IGNORE INTO t (id, n) VALUES (uuid(), ${payload:n})"), least},

		{kafka, house, least},
		{kafka, required, effectively},
		{queue, required, effectively},
		{lossy, required, most},
	} {
		text := "input: {" + c.input + "}\noutput: {" + c.output + "}\n"
		spec, err := route.DecodeRoute("r", text, builtin.Registry())
		if err != nil {
			t.Errorf("%s%v", text, err)
			continue
		}

		if in := route.Infer(spec, builtin.Registry()); in.Guarantee != c.want || c.want != exactly && in.Raise == "" {
			t.Errorf("%sgot %s, want %s\n%s", text, in.Guarantee, c.want, strings.Join(in.Lines(), "\n"))
		}
	}
}

func TestAKeyThatATransactionSharesHasAWarning(t *testing.T) {
	t.Parallel()
	const key = `"${payload:id}-${metadata:postgres.lsn}"`
	for _, text := range []string{
		`output: {mongodb: {url: "mongodb://h", database: d, id_field: ` + key + "}}\ninput: {static: x}",
		`input: {static: x, middlewares: [deduplication: {store: "memory://m", ttl_seconds: 9, key: ` + key + `}]}`,
		`output: {sqlx: {url: "postgres://h/d", insert_query: "INSERT INTO t (id, l) VALUES (${payload:id}, ${metadata:postgres.lsn}) ON CONFLICT (id, l) DO NOTHING"}}` + "\ninput: {static: x}",
		`output: {sqlx: {url: "mysql://h/d", insert_query: "UPDATE t SET g = ${metadata:mysql.gtid} WHERE g < ${metadata:mysql.gtid}"}}` + "\ninput: {static: x}",
	} {
		for metadata, want := range map[string]int{"": 1, "mqb.version": 0} {
			text := text
			if metadata != "" {
				text = strings.NewReplacer("postgres.lsn", metadata, "mysql.gtid", metadata).Replace(text)
			}

			file, err := route.Decode("r.yaml", []byte(text), builtin.Registry(), route.Options{})
			if err != nil {
				t.Fatal(err)
			}

			if got := strings.Count(strings.Join(file.Warnings, "\n"), "${metadata:mqb.version}"); got != want {
				t.Errorf("%s: warnings %q", text, file.Warnings)
			}
		}
	}
}
