package changes_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/message"
)

func TestOnlyARecordOfCSVGetsAdviceOnCSV(t *testing.T) {
	cells := &message.Table{Rest: &message.Column{Spelling: message.SpellingCell}}
	for _, source := range []*message.Table{nil, {System: message.SystemPostgres}, cells} {
		for _, fields := range [][]string{{"a;b"}, {"a", "b"}} {
			if err := changes.NoColumnErrorFrom(source, fields, []string{"id"}); strings.Contains(err.Error(), "CSV") != (source == cells) {
				t.Errorf("from %v: %v", source, err)
			}
		}
	}
}
