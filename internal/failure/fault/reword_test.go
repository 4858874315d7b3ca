package fault_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/failure/fault"
)

func TestRewordKeepsHints(t *testing.T) {
	plain := errors.New("work is full")
	hinted := fault.Permanent(plain, "ALTER TABLE work")

	for want, err := range map[string]error{
		"orders is full":                                plain,
		"orders is full (ALTER TABLE work)":             hinted,
		"orders: orders is full (ALTER TABLE work)":     fault.Connection(fmt.Errorf("work: %w", hinted)),
		"orders is full (ALTER TABLE work) in orders":   fmt.Errorf("%w in work", hinted),
		"orders is full (ALTER TABLE work) (DROP work)": fault.Permanent(hinted, "DROP work"),
		"orders is full (DROP work)\norders is full (ALTER TABLE work)": errors.Join(
			fault.Permanent(plain, "DROP work"), hinted),
	} {
		got := fault.Reword(err, strings.NewReplacer("work", "orders").Replace)
		if got.Error() != want || !errors.Is(got, plain) || fault.Classify(got) != fault.Classify(err) {
			t.Errorf("got %q of class %s, want %q", got, fault.Classify(got), want)
		}
	}
}
