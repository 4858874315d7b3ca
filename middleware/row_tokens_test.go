package middleware_test

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/mqbridge/mqb/message"
)

func TestStepsReadTheRowsOfAChange(t *testing.T) {
	t.Parallel()
	const mapping = `{old: "${message:before}", was: "${message:before.mail}", new: "${message:after}"}`

	table := &message.Table{System: message.SystemPostgres, Columns: []message.Column{{Name: "id"}, {Name: "mail"}}, Key: []int{0}, FullBefore: true}
	rows := `"old":{"id":1,"mail":"a"},"was":"a","new":{"id":1,"mail":"b"}}`

	for _, c := range []struct {
		steps []string
		want  string
	}{
		{[]string{"set: " + mapping}, `{"id":1,"mail":"b",` + rows},
		{[]string{"transform: {mapping: " + mapping + "}"}, `{` + rows},
		{[]string{"rename: {mail: m}", `transform: {expression: "${message:before}"}`}, `{"id":1,"m":"a"}`},
		{[]string{"hash: [mail]", `transform: {expression: "${message:before}"}`}, fmt.Sprintf(`{"id":1,"mail":"%x"}`, sha256.Sum256([]byte("a")))},
		{[]string{`transform: {expression: "{id: id, mail: upper(mail)}"}`, `transform: {expression: "${message:before}"}`}, `{"id":1}`},
	} {
		b := batch(`{"id":1,"mail":"b"}`)
		b.Describe(table, message.OpUpdate)
		b.NoteBefore(1, []byte(`"a"`))

		for _, step := range c.steps {
			if err := build(t, step, "stop").Process(t.Context(), b); err != nil {
				t.Fatalf("%s: %v", step, err)
			}
		}

		if got := payloads(b); got != c.want {
			t.Errorf("%s: got %s, want %s", c.steps, got, c.want)
		}
	}
}
