package kafka

import (
	"cmp"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/middleware"
)

const sameName = "${metadata:mqb.src.topic}"

func mirrorText(name, from, topics, to, target, more string) string {
	return fmt.Sprintf("%s: {faithful_copy: true, input: {kafka: {url: %q, topic: '%s', group_id: g}%s}, output: {kafka: {url: %q, topic: '%s'}}}\n",
		name, from, topics, more, to, target)
}

// idleCatalog runs no routes, so nothing connects.
type idleCatalog struct {
	*catalog.Catalog
	t *testing.T
}

func openIdleCatalog(t *testing.T) idleCatalog {
	routes, closeState, err := host.OpenCatalog(host.Config{
		Registry: connectors.NewRegistry([]connectors.Type{Type()}, middleware.Types()), DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(closeState)
	return idleCatalog{routes, t}
}

// expect compares the outcome of the file's first route, or its refusal.
func (c idleCatalog) expect(want, file string, options catalog.ApplyOptions) {
	c.t.Helper()
	results, err := c.Apply(c.t.Context(), []byte(file), options)
	if err != nil {
		c.t.Fatal(err)
	}

	if got := fmt.Sprint(results[0].Outcome, " ", results[0].Position, " ", results[0].Err); !strings.Contains(got, want) {
		c.t.Errorf("%sgot %q, want %q", file, got, want)
	}
}

func TestOnlyMirrorsThatWouldLoopAreRefused(t *testing.T) {
	t.Parallel()
	c, dry := openIdleCatalog(t), catalog.ApplyOptions{DryRun: true}
	forth := mirrorText("forth", "old:9092", `^shop\.(eu|us)\d+`, "new:9092,new2:9092", sameName, "")
	back := mirrorText("back", "new2:9092", `^shop\..*`, "old:9092", sameName, "")
	c.expect("route back mirrors in the opposite direction", forth+back, dry)
	c.expect("created", forth, catalog.ApplyOptions{})

	for file, want := range map[string]string{
		back: "such as shop.eu0 would go round",
		mirrorText("back", "new:9092", "shop.us7", "old:9092", "shop.us7", ""):                        "such as shop.us7",
		mirrorText("back", "new:9092", `^shop\..*`, "old:9092", "new."+sameName, ""):                  "",
		mirrorText("back", "new:9092", `^shop\.asia.*`, "old:9092", sameName, ""):                     "",
		mirrorText("back", "new:9092", `^shop\..*`, "third:9092", sameName, ""):                       "",
		mirrorText("back", "new:9092", `^shop\..*`, "old:9092", sameName, ", steps: [filter: a > 1]"): "",
		back + strings.Replace(forth, "{", "{enabled: false, ", 1):                                    "",
	} {
		c.expect(cmp.Or(want, "created"), file, dry)
	}

	c.expect("created", back, catalog.ApplyOptions{DryRun: true, Prune: true})
	if err := c.Pause(t.Context(), "forth"); err != nil {
		t.Fatal(err)
	}

	c.expect("created", back, catalog.ApplyOptions{})
	c.expect("unchanged", back+forth, catalog.ApplyOptions{})
	if err := c.Resume(t.Context(), "forth"); !strings.Contains(fmt.Sprint(err), "opposite direction") {
		t.Errorf("resume: %v", err)
	}
}

func TestAfterCopiesIsKeptWithItsSeries(t *testing.T) {
	t.Parallel()
	c, afterCopies := openIdleCatalog(t), catalog.ApplyOptions{Position: "after-copies"}
	back := mirrorText("back", "new:9092", `^shop\..*`, "old:9092", sameName, "")
	c.expect("needs a mirror", strings.Replace(back, "faithful_copy: true, ", "", 1), afterCopies)
	c.expect("one partition of its own", strings.Replace(back, sameName, "all", 1), afterCopies)

	c.expect("created", back, catalog.ApplyOptions{})
	c.expect("changed starts again after the last copy", back, afterCopies)
	c.expect("unchanged keeps its position", back, afterCopies)

	// An earlier release would ignore a new field, but it refuses an unknown key of the spec.
	entry, err := c.Get(t.Context(), "back")
	if stored := string(lease.Encode(entry.Route)); err != nil || !strings.Contains(stored, `"spec":"mqb_start: after-copies\n`) {
		t.Errorf("%s, %v", stored, err)
	}
}
