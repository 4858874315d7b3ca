//go:build servers

package recipes

import (
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

func TestPseudonymsReplaceEachAddress(t *testing.T) {
	t.Parallel()
	const key = "a key of the test"
	r := loadRecipe(t, "pseudonyms")
	r.saveScript("pseudonyms", "pseudonyms.star")
	r.env = append(r.env, "PSEUDONYM_KEY="+key)

	ticket := func(id int, address func(string) string) string {
		own := fmt.Sprintf("Ann%d@example.com", id)
		return fmt.Sprintf(`{"id":%d,"fee":1.50,"from":"%s","subject":null,"body":"Write to <%s>.\nOr  %s,%s. @home"}`,
			id, address(own), address(strings.ToUpper(own)), address("o'jo\u0308rg@b.example"), address("c+d@mail.example.org"))
	}
	pseudonym := func(address string) string {
		mac := hmac.New(sha256.New, []byte(key))
		mac.Write([]byte(strings.ToLower(address)))

		return fmt.Sprintf("user-%x", mac.Sum(nil)[:8])
	}

	output := filepath.Join(r.dir, "anonymous.jsonl")
	feed, sent := r.feeder("tickets.jsonl", 0, func(id int) string { return ticket(id, strings.Clone) })
	feed(500)
	r.killWhen(r.start("--follow"), func() error {
		feed(200)
		if info, err := os.Stat(output); err != nil || info.Size() < 200_000 {
			return errors.New("too few tickets")
		}

		return nil
	})
	feed(200)
	r.run()

	text, err := os.ReadFile(output)
	fleettest.Must(t, err)

	id := 0
	for line := range strings.Lines(string(text)) {
		if id++; line != ticket(id, pseudonym)+"\n" {
			t.Fatalf("got %swant %s", line, ticket(id, pseudonym))
		}
	}

	if id != *sent {
		t.Errorf("%d tickets, want %d", id, *sent)
	}
}
