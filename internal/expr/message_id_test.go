package expr_test

import (
	"testing"

	"github.com/mqbridge/mqb/internal/expr"
	"github.com/mqbridge/mqb/message"
)

func TestTheIDInATemplateSurvivesARedelivery(t *testing.T) {
	t.Parallel()
	template, _ := expr.CompileTemplate("${message:id}")
	render := func(own string, number int64) string {
		batch := message.NewBatch()
		batch.Append(nil, number, number+1)
		batch.AddText(expr.MessageIDKey, own)
		text, _ := template.Append(nil, batch, 0, expr.RenderOptions{})
		return string(text)
	}

	if render("a", 1) != render("a", 2) || render("a", 1) == render("b", 1) || render("", 1) == render("", 2) {
		t.Error("the id must follow that of the message, or its number if it has none")
	}

	if got := render("0190a1b2-0000-7000-8000-000000000001", 1); got != "0190a1b2000070008000000000000001" {
		t.Errorf("a UUID became %s", got)
	}
}

// Hazard: a newer Go knows more letters, and a redelivered message gets another id than before the upgrade.
func TestTheTextOfAnIDDoesNotDependOnTheUnicodeVersion(t *testing.T) {
	t.Parallel()
	for id, want := range map[string]string{
		"order-0000001€":      "order-0000001€",
		"order-0000001\u1ae2": "6f726465722d30303030303031e1aba2",
	} {
		if got := string(expr.IDText(new([32]byte), []byte(id))); got != want {
			t.Errorf("%+q became %q, want %q", id, got, want)
		}
	}
}
