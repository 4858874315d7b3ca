package main

import (
	"strings"
	"testing"
)

const testedRoutes = `routes:
  plain:
    input:
      kafka: {url: "127.0.0.1:1", topic: in}
      steps:
        - schema_registry: {url: "http://127.0.0.1:1"}
        - deduplication: {store: "postgres://127.0.0.1:1/keys", ttl_seconds: 60, key: "${payload:id}"}
        - cast: {id: integer}
        - filter: id > 0
    output: {sqlx: {url: "postgres://mqb:${secret:file:absent}@127.0.0.1:1/shop", table: orders}}
  cells:
    input: {file: {path: absent.csv, format: csv}}
    output:
      switch:
        when: [{if: id > 9, to: {name: large, file: {path: large.jsonl}}}]
        default: {name: small, file: {path: small.jsonl}, steps: [{drop: note}]}
  enriched:
    input:
      static: x
      steps: [{lookup: {into: user, from: {http: {url: "http://127.0.0.1:1"}}}}]
  relayed:
    input: {kafka: {url: "127.0.0.1:1", topic: changes}}
    output:
      switch:
        when: [{if: tenant == 1, to: {name: first, sqlx: {url: "sqlite://a.db", table: a, columns: auto, key: id, operation: postgres.operation}}}]
        default: {name: others, file: {path: others.jsonl}}
  captured:
    input: {postgres_cdc: {url: "postgres://127.0.0.1:1/shop", publication: shop}, steps: [change_columns]}
`

func TestRouteTestsCompareRecordsWithoutServers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		test string
		code int
		want string
	}{
		{`plain, given: [{id: 1, a: 1.50}, {id: 1}, {id: 0}], expect: [{a: 1.5, id: 1}]`, 0, "routes without a test: cells, enriched"},
		{`plain, given: [{id: 1, a: "${NO_VARIABLE}"}], expect: ['{"id":1,"a":"${NO_VARIABLE}"}']`, 0, "schema_registry isn't tested"},
		{`plain, given: [{id: 9007199254740993}], expect: [{id: 9007199254740992}]`, 1, "the field id differs"},
		{`plain, given: [{id: 1}], expect: [{id: "1"}]`, 1, `- {"id":"1"}`},
		{`plain, given: [{id: 1, a: {b: null}}], expect: [{id: 1, a: {}}]`, 1, "the field a.b isn't expected"},
		{`plain, given: [{id: 1, a: {b: 2}}], expect: [{id: 1, a: {}}], ignore: [a.b]`, 0, "1 passed, 0 failed"},
		{`plain, given: [{id: 0}], expect: [{id: 0}]`, 1, "record 1 was filtered by filter"},
		{`plain, given: [{id: 1}, {id: 2}], expect: [{id: 2}, {id: 1}]`, 1, "0 passed, 1 failed"},
		{`plain, given: [{id: x}], expect: []`, 1, "+ record 1: cast"},
		{`plain, given: [{id: x}, {id: 2}], expect: [{id: 2}], rejected: [cast]`, 0, "ok    plain: test 1"},
		{`plain, given: [{id: x}], rejected: [filter]`, 1, "- filter"},
		{`plain, given: [{$payload: {id: 1}, $key: a}], expect: [{$payload: {id: 1}, $key: b}]`, 1, `the key is "a", not "b"`},
		{`plain, given: [{$payload: {id: 1}, $metadata: {m: a}}], expect: [{$payload: {id: 1}, $metadata: {m: b}}]`, 1, `m is "a", not "b"`},
		{`plain, given: [{$payload: {id: 1}, $time: today}], expect: []`, 3, "milliseconds since 1970"},
		{`plain, given: [{id: 1}], expect: [{$payload: {id: 1}, $time: 5}]`, 3, "only a given record has a time"},
		{`cells, given: [{id: 10, note: }, {id: 1, note: x}], expect: {large: [{id: "10", note: ""}], small: [{id: "1"}]}`, 0, "ok"},
		{`cells, given: [{id: 10}], expect: {small: []}`, 1, "output large"},
		{`cells, given: [{id: 10}], expect: [{id: 10}]`, 3, "(large, small)"},
		{`enriched, given: [{id: 1}], expect: []`, 1, "skip: [lookup]"},
		{`enriched, given: [{id: 1}], expect: [{id: 1}], skip: [lookup]`, 0, "lookup is skipped"},
		{`enriched, given: [{id: 1}], expect: [], skip: [filter]`, 3, `no step "filter"`},
		{`plain, given: [{id: 1}], expct: []`, 3, `did you mean "expect"`},
		{`plain, given: [], expect: []`, 3, "needs records in given"},
		{`relayed, given: [{$payload: {id: 1, tenant: 2}, $metadata: {postgres.operation: update}}], expect: {first: [{id: 1, tenant: }], others: [{id: 1, tenant: 2}]}`, 0, "ok"},
		{`captured, given: [{id: 1}], expect: [{id: 1}], skip: [change_columns]`, 0, "deletes aren't tested"},
		{`other, given: [x], expect: []`, 3, "one of plain, cells, enriched"},
	} {
		r := mqbctl(t, "", "test", writeFile(t, "r.yaml", testedRoutes+"tests:\n  - {route: "+c.test+"}\n"))
		if r.code != c.code || !strings.Contains(r.out+r.err, c.want) || strings.Contains(r.err, "no effect") {
			t.Errorf("%s: want exit %d and %q, got %+v", c.test, c.code, c.want, r)
		}
	}

	if r := mqbctl(t, "", "test", writeFile(t, "r.yaml", testedRoutes)); r.code != 3 {
		t.Errorf("a file without tests: %+v", r)
	}
}
