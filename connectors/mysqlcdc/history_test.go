//go:build servers

package mysqlcdc_test

import (
	"bytes"
	"errors"
	"regexp"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

var markField = regexp.MustCompile(`"mark":"[^"]+",`)

func TestEachPositionHasAMark(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, "CREATE TABLE t (n int PRIMARY KEY); INSERT INTO t VALUES (1), (2)")
		source := db.newSource(t, ", consume: capture_all")
		reader := mustOpen(t, source, startPosition(t, source))
		copied, _ := readPositions(t, reader)
		db.exec(t, "INSERT INTO t VALUES (3), (4)")
		inside, end := readPositions(t, reader)
		if !bytes.Equal(markField.Find(inside.Token), markField.Find(end.Token)) {
			t.Errorf("one transaction has two marks: %s, %s", inside.Token, end.Token)
		}

		for _, at := range []message.Position{copied, inside, end} {
			at.Token = bytes.Replace(at.Token, []byte("@"), []byte("@1"), 1)
			if _, err := openRun(t, source, at); !errors.Is(err, connectors.ErrGap) {
				t.Errorf("another time in %s: %v", at.Token, err)
			}
		}

		// Earlier releases stored none.
		old := message.Position{Token: markField.ReplaceAll(end.Token, nil), Sort: end.Sort}
		batch, err := mustOpen(t, db.newSource(t, ", status_interval_ms: 100"), old).Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer batch.Release()

		if batch.Len() > 0 || !markField.Match(batch.End.Token) {
			t.Errorf("%d messages, and the position %s", batch.Len(), batch.End.Token)
		}
	})
}

// readPositions returns the positions after the next message, and after its batch.
func readPositions(t *testing.T, reader connectors.Reader) (first, end message.Position) {
	for first.IsZero() {
		batch, err := reader.Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		if batch.Len() > 0 {
			first, end = batch.Positions.After(batch.Msg(0)), batch.End
		}

		batch.Release()
	}

	return first, end
}
