package middleware_test

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
)

func TestStepsThatNeedFieldsOfATextLeadToParse(t *testing.T) {
	t.Parallel()
	store := func() string { return `store: "memory://` + rand.Text() + `"` }
	for step, want := range map[string]bool{
		`filter: a == 1`:                                                         true,
		`transform: {mapping: {b: a}}`:                                           true,
		`transform: {expression: "{b: a}"}`:                                      true,
		`transform: {schema: {type: object}}`:                                    true,
		`deduplication: {ttl_seconds: 9, key: "${payload:a}", ` + store() + `}`:  true,
		`deduplication: {ttl_seconds: 9, key: "${metadata:a}", ` + store() + `}`: false,
	} {
		err := build(t, step, "stop").Process(t.Context(), batch("level=info"))
		if err == nil || strings.Contains(fmt.Sprint(err), "add the step parse") != want {
			t.Errorf("%s: %v", step, err)
		}
	}
}
