//go:build servers

package redisstreams_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// keySpace is a part of a server's keys.
type keySpace struct {
	*testing.T
	server *harness.RedisServer
	prefix string
}

func newKeySpace(t *testing.T, server *harness.RedisServer) keySpace {
	return keySpace{t, server, newStream() + ":"}
}

// output returns an endpoint whose key is the prefix and a template.
func (k keySpace) output(url, template, more string) string {
	return fmt.Sprintf("redis_keys: {url: %q, key: %q, %s}", url, k.prefix+template, more)
}

func (k keySpace) sink(template, more string) connectors.Sink {
	return runs.Sink(k.T, k.output(k.server.URL(), template, more))
}

// values returns the keys without their prefix.
func (k keySpace) values() map[string]string {
	values := map[string]string{}
	keys, _ := k.server.Must(k.T, "KEYS", k.prefix+"*").AsStrSlice()

	for _, key := range keys {
		values[strings.TrimPrefix(key, k.prefix)], _ = k.server.Must(k.T, "GET", key).ToString()
	}

	return values
}

// want takes pairs of a key and its value.
func (k keySpace) want(pairs ...string) {
	k.Helper()
	want := map[string]string{}
	for pair := range slices.Chunk(pairs, 2) {
		want[pair[0]] = pair[1]
	}

	if got := k.values(); !maps.Equal(got, want) {
		k.Errorf("the keys are %v, want %v", got, want)
	}
}

func TestKeySink(t *testing.T) {
	t.Parallel()
	server := harness.StartRedis(t)

	sinktest.Run(t, sinktest.Harness{Blocked: 200 * time.Millisecond, New: func(t *testing.T) *sinktest.Subject {
		keys, proxy := newKeySpace(t, server), harness.NewProxy(t, server.Addr)
		stall := func(*testing.T) func() {
			proxy.Still(harness.Requests)
			return proxy.Heal
		}

		return &sinktest.Subject{
			Open: func(t *testing.T) connectors.Sink {
				return runs.Sink(t, keys.output("redis://"+proxy.Addr+"?write_timeout=2s", "${payload:id}", ""))
			},
			Rows: func(*testing.T) (rows [][]byte) {
				values := keys.values()
				for _, key := range slices.SortedFunc(maps.Keys(values), func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) }) {
					rows = append(rows, []byte(values[key]))
				}

				return rows
			},
			Refused: func(int) []byte { return []byte(`{"id":"a:b"}`) },
			Absorbs: true, Block: stall, Silence: stall,
			Troubles: slices.DeleteFunc(troublesOf(server, ""), func(trouble sinktest.Trouble) bool {
				return !slices.Contains([]string{"OOM", "NOREPLICAS", "READONLY"}, trouble.Name)
			}),
		}
	}})
}

var users = &message.Table{System: message.SystemPostgres, Name: "users", Columns: []message.Column{{Name: "id"}, {Name: "text"}}, Key: []int{0}}

func addChange(b *message.Batch, op message.Op, id int, payload string) {
	b.Append([]byte(payload), int64(b.Len()), int64(b.Len()+1))
	b.Describe(users, op)
	b.SetKey(fmt.Appendf(nil, "[%d]", id))
	b.AddText("postgres.key", fmt.Sprintf("[%d]", id))
}

func TestChangesAreAppliedToKeys(t *testing.T) {
	t.Parallel()
	b := message.NewBatch()
	for id := 1; id <= 4; id++ {
		addChange(b, message.OpInsert, id, fmt.Sprintf(`{"id":%d,"text":"a"}`, id))
	}

	addChange(b, message.OpUpdate, 1, `{"id":1,"text":"b"}`)
	addChange(b, message.OpDelete, 2, `{"id":2,"text":null}`)
	addChange(b, message.OpUpdate, 5, `{"id":5,"text":"a"}`)
	b.NoteBefore(0, []byte("3"))
	b.AddText("postgres.old_key", "[3]")
	addChange(b, message.OpUpdate, 4, `{"id":4}`)
	b.NoteUnchanged(1)
	addChange(b, message.OpTruncate, 0, `{}`)
	b.Append(nil, 9, 10)
	b.SetKey([]byte("[1]"))
	b.AddText(message.TombstoneKey, "true")

	for _, c := range []struct {
		template, more string
		refused        []int
	}{
		{"[${payload:id}]", "", []int{7, 8, 9}},
		{"${message:key}", "on_truncate: ignore", []int{7, 9}},
		{"${metadata:postgres.key}", "", []int{7, 8, 9}},
	} {
		keys := newKeySpace(t, harness.Redis(t))
		err := runs.NewPartition(t).Writer(keys.sink(c.template, c.more)).Write(t.Context(), b, 0, b.Len())

		if got := slices.Sorted(maps.Keys(verdicts(t, err))); !slices.Equal(got, c.refused) {
			t.Errorf("%s: %v are refused, want %v: %v", c.template, got, c.refused, err)
		}

		keys.want("[1]", `{"id":1,"text":"b"}`, "[5]", `{"id":5,"text":"a"}`)
	}
}

func TestChangesFromABrokerAreAppliedToKeys(t *testing.T) {
	t.Parallel()
	keys, b := newKeySpace(t, harness.Redis(t)), runs.Batch(`{"id":1}`, `{"id":2}`, `{"id":3}`, `{"id":1}`, `{"id":4}`, `{"id":3}`)
	for i, pairs := range map[int][]string{3: {"operation", "delete"}, 4: {"operation", "update", "key", "[4]", "old_key", "[2]"}, 5: {"operation", "update", "unchanged", `["text"]`}} {
		for pair := range slices.Chunk(pairs, 2) {
			b.PutMeta(i, "postgres."+pair[0], []byte(pair[1]))
		}
	}

	err := runs.NewPartition(t).Writer(keys.sink("${payload:id}", "operation: postgres.operation")).Write(t.Context(), b, 0, b.Len())
	if got := verdicts(t, err); len(got) != 1 || got[5] != connectors.ClassData {
		t.Errorf("got %v", err)
	}

	keys.want("4", `{"id":4}`)
}

func TestATombstoneDeletesItsKeyIfAStepSaysSo(t *testing.T) {
	t.Parallel()
	keys, p := newKeySpace(t, harness.Redis(t)), runs.NewPartition(t)
	spec := runs.Decode(t, "static: x", keys.output(keys.server.URL(), "${payload:id}", "")+", steps: [{on_tombstone: delete}]")

	stages, err := builtin.Registry().Stages(spec, spec.Output.Middlewares, nil, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	step, err := stages[0].Open(t.Context(), p.Claim)
	if err != nil {
		t.Fatal(err)
	}

	b := runs.Batch(`{"id":1}`, `{"id":2}`, "")
	b.SetKey([]byte("1"))
	b.AddText(message.TombstoneKey, "true")

	if err := cmp.Or(step.Process(t.Context(), b), p.Writer(keys.sink("${payload:id}", "")).Write(t.Context(), b, 0, 3)); err != nil {
		t.Fatal(err)
	}

	keys.want("2", `{"id":2}`)
}

func TestManyKeysExpireButNotTheirFence(t *testing.T) {
	t.Parallel()
	keys := newKeySpace(t, harness.Redis(t))

	var payloads []string
	for id := range 1201 {
		payloads = append(payloads, fmt.Sprintf(`{"id":%d}`, id))
	}

	if err := runs.NewPartition(t).Write(keys.sink("${payload:id}", "ttl: 1h"), payloads...); err != nil {
		t.Fatal(err)
	}

	written, _ := keys.server.Must(t, "KEYS", keys.prefix+"*").AsStrSlice()
	ttl, _ := keys.server.Must(t, "TTL", keys.prefix+"1200").AsInt64()
	fenceTTL, _ := keys.server.Must(t, "TTL", keys.fence()).AsInt64()

	if len(written) != len(payloads) || ttl < 60 || ttl > 3600 || fenceTTL != -1 {
		t.Errorf("%d keys expire in %d s, and their fence in %d s", len(written), ttl, fenceTTL)
	}
}

// lookUp returns the answers and the error of a lookup in keys.
func lookUp(t *testing.T, from string, records ...string) (answers []string, err error) {
	t.Helper()
	spec := runs.Decode(t, `static: x, steps: [{lookup: {from: {`+from+`}, into: $, cache: {ttl: 1h, key: "${payload:id}"}}}]`, `"null": {}`)
	spec.OnError = route.OnErrorDrop

	stages, err := builtin.Registry().Stages(spec, spec.Input.Middlewares, nil, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	defer stages[0].Close()

	step, err := stages[0].Open(t.Context(), runs.NewPartition(t).Claim)
	if err != nil {
		t.Fatal(err)
	}

	defer step.Close()

	b := runs.Batch(records...)
	err = step.Process(t.Context(), b)

	for i := range b.Len() {
		answers = append(answers, string(b.Payload(i)))
	}

	return answers, err
}

func TestALookupReadsKeysAndWritesNothing(t *testing.T) {
	t.Parallel()
	keys := newKeySpace(t, harness.StartRedis(t))
	keys.server.Must(t, "MSET", keys.prefix+"1", `{"a":1}`, keys.prefix+"2", "text")
	keys.server.Must(t, "LPUSH", keys.prefix+"3", "x")
	keys.server.Must(t, "ACL", "SETUSER", "reader", "on", ">pw", "~"+keys.prefix+"*", "+get", "+ping")

	answers, err := lookUp(t, keys.output(keys.server.URL(), "${payload:id}", "username: reader, password: pw"),
		`{"id":1}`, `{"id":2}`, `{"id":3}`, `{"id":4}`, `{}`, `{"id":"a:b"}`, `{"id":1}`)
	if want := []string{`{"a":1}`, `"text"`, `{"id":3}`, "null", "null", `{"id":"a:b"}`, `{"a":1}`}; !slices.Equal(answers, want) || len(verdicts(t, err)) != 2 {
		t.Errorf("got %q, %v", answers, err)
	}
}

func TestAnOutputNeedsOnlyItsDocumentedRights(t *testing.T) {
	t.Parallel()
	keys := newKeySpace(t, harness.Redis(t))
	user := strings.TrimSuffix(keys.prefix, ":")
	keys.server.Must(t, "ACL", "SETUSER", user, "on", ">pw", "~"+keys.prefix+"*", "~mqb:fence:*", "+eval", "+set", "+del", "+hget", "+hset", "+ping")

	if err := runs.NewPartition(t).Write(keys.sink("${payload:id}", "password: pw, username: "+user), `{"id":1}`); err != nil {
		t.Fatal(err)
	}

	keys.want("1", `{"id":1}`)
}

func TestKeysInAClusterNeedAHashTagToBeWritten(t *testing.T) {
	t.Parallel()
	node := harness.StartRedisCluster(t, 3)[0]
	keys := keySpace{T: t, server: node}

	for _, template := range []string{"u:${payload:id}", "{${payload:id}}", "{}:${payload:id}"} {
		if err := keys.sink(template, "").Check(t.Context()); connectors.Classify(err) != connectors.ClassPermanent {
			t.Errorf("%s: got %v", template, err)
		}
	}

	for _, tag := range []string{"a", "b", "c"} { // one for each node
		if err := runs.NewPartition(t).Write(keys.sink("{"+tag+"}:${payload:n}", ""), `{"n":1}`, `{"n":2}`); err != nil {
			t.Fatal(err)
		}
	}

	answers, err := lookUp(t, keys.output(node.URL(), "${payload:id}", ""), `{"id":"{a}:1"}`, `{"id":"{b}:2"}`, `{"id":"{c}:1"}`, `{"id":"x"}`)
	if want := []string{`{"n":1}`, `{"n":2}`, `{"n":1}`, "null"}; err != nil || !slices.Equal(answers, want) {
		t.Errorf("got %q, %v", answers, err)
	}
}

func TestMistakesInKeysAreRefused(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`output: {redis_keys: {url: "redis://h", key: "mqb:fence:${payload:id}"}}`:                                    "like the keys of mqb",
		`output: {redis_keys: {url: "redis://h", key: "${gen:uuid}"}}`:                                                "redis_keys.key",
		`output: {"null": {}, steps: [{lookup: {from: {redis_keys: {url: "redis://h", key: a, ttl: 1h}}, into: a}}]}`: "keys of an output",
	} {
		if _, err := route.DecodeRoute("r", "input: {static: x}\n"+text, builtin.Registry()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestALookupAsksForAWholeBatchBeforeItsFirstAnswer(t *testing.T) {
	t.Parallel()
	keys := newKeySpace(t, harness.StartRedis(t))
	proxy := harness.NewProxy(t, keys.server.Addr)
	caught, release := proxy.Hold(func(request []byte) bool { return strings.Contains(string(request), keys.prefix+"1") })
	answered := make(chan []string, 1)

	go func() {
		answers, _ := lookUp(t, keys.output("redis://"+proxy.Addr, "${payload:id}", ""), `{"id":1}`, `{"id":2}`, `{"id":3}`)
		answered <- answers
	}()

	<-caught
	proxy.Still(harness.Replies)
	release()
	keys.server.Await(t, "cmdstat_get:calls=3,", "INFO", "commandstats")
	proxy.Heal()

	if answers := <-answered; len(answers) != 3 {
		t.Errorf("got %q", answers)
	}
}
