package edit_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func listOf(elements int) string { return "[0" + strings.Repeat(",0", elements-1) + "]" }

func TestSplit(t *testing.T) {
	t.Parallel()
	const flat = `split: {field: l, flatten: true, index: i, on_empty: keep}`
	check(t, nil, []example{
		{`split`, "[{\n\"a\":1}, null, [2]]", `{"a":1} null [2]`},
		{`split`, `{"l":[1]}`, "bad: the payload is an object, not a list"},
		{`split: o.l`, `{"o":{"l":[1.50,null]},"z":9007199254740993}`, `{"o":{"l":1.50},"z":9007199254740993} {"o":{"l":null},"z":9007199254740993}`},
		{`split: l; split: l.m`, `{"l":[{"m":[1,2]},{"m":null},{"m":[3]}]}`, `{"l":{"m":1}} {"l":{"m":2}} {"l":{"m":3}}`},
		{`split: l.m`, `{"l":[{"m":[1]},{"m":[2]}]}`, "bad: more than once"},
		{`split: l`, `{"L":[1]}`, "bad: field l is missing"},
		{`split: {field: l, on_missing: keep}`, `{"a":1}`, `{"a":1}`},
		{`split: {field: l, on_empty: fail}`, `{"l":[]}`, "bad: has no elements"},
		{flat, `{"l":[{"a":1},{}]}`, `{"a":1,"i":0} {"i":1}`},
		{flat, `{"l":[],"a":1}`, `{"a":1,"i":null}`},
		{flat, `{"id":1,"l":[{"a":1},{"\u0069d":2}]}`, "bad: exists already"},
		{flat, `{"l":[{"a":1},"s3cret"]}`, "bad: element 1: flatten needs an object"},
		{`split: {max_elements: 2}`, `[1,2]`, "1 2"},
		{`split: {max_elements: 2}`, `[1,2,3]`, "bad: max_elements"},
		{`split: l`, `{"l":` + listOf(2000) + `,"x":"` + strings.Repeat("x", 100_000) + `"}`, "bad: 128 MiB"},
	})

	b := batchOf(`[1,2,3]`, `[]`, `4`, `[5]`)
	equal(t, "index of the bad record", open(t, "split").run(b)[0].Index, 3)
	equal(t, "neighbors", payloads(b), "1 2 3 4 5")
	equal(t, "filtered", b.Filtered, 1)
	equal(t, "ordinal", b.Msg(4).Ordinal, 3)
}

func TestEachElementOfEachLevelHasItsOwnIDs(t *testing.T) {
	t.Parallel()
	payload := "0"
	for range 5 {
		payload = "[" + payload + "," + payload + "]"
	}

	b, seen := batchOf(payload), map[string]bool{}
	b.AddText(route.IDKey, "order")
	b.AddText(route.MessageIDKey, "m")

	for level := range 5 {
		if open(t, "split").run(b); level == 0 {
			equal(t, "the stored form", labels(b, 1), "mqb.id=order#1 mq_bridge.message_id=192861a69d7ee060a2c495573e17feee mqb.src.part=1")
		}

		for i := range b.Len() {
			for label := range strings.FieldsSeq(labels(b, i)) {
				seen[label] = true
			}
		}
	}

	equal(t, "different names", len(seen), 3*(2+4+8+16+32))
}

func TestALongListIsChargedToTheBudget(t *testing.T) {
	t.Parallel()
	budget := message.NewBudget(1 << 20)
	b, err := message.NewPool(budget, 1<<10).Get(t.Context())
	must(t, err)

	b.Append([]byte(listOf(100_000)), 0, 1)
	open(t, "split").run(b)
	_, hasRoom := budget.TryAcquire(1 << 10)
	equal(t, "room for another batch", hasRoom, false)

	b.Release()
	_, hasRoom = budget.TryAcquire(1 << 20)
	equal(t, "all is free again", hasRoom, true)
}
