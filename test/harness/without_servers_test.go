//go:build !servers

package harness

import (
	"errors"
	"slices"
	"testing"
)

func TestWithoutTheTagNoServerStarts(t *testing.T) {
	if _, _, err := OpenKafka(KafkaOptions{}); !errors.Is(err, errNoServers) {
		t.Errorf("got %v", err)
	}
}

func TestWithoutTheTagOnlyLocalCasesRun(t *testing.T) {
	LocalCases(t, "SQLite")

	var ran []string
	for _, name := range []string{"PostgreSQL", "SQLite"} {
		RunCase(t, name, func(*testing.T) { ran = append(ran, name) })
	}

	if !slices.Equal(ran, []string{"SQLite"}) {
		t.Errorf("ran %v", ran)
	}
}
