package remedy

import (
	"os/exec"
	"strings"
	"testing"
)

func FuzzShellReadsAWordAsItIs(f *testing.F) {
	for _, word := range []string{"orders-0", "", "n1/Joe's list.jsonl", "a`id`b", "$(id) *", "two\nlines", `back\slash'`, "größe.csv", "\xff~"} {
		f.Add(word)
	}

	f.Fuzz(func(t *testing.T, word string) {
		if strings.Contains(word, "\x00") { // no argument can have one
			return
		}

		quoted := shellWord(word)
		read, err := exec.CommandContext(t.Context(), "bash", "-c", "printf %s "+quoted).Output()
		if string(read) != word || err != nil || strings.ContainsAny(quoted, "`\n") {
			t.Errorf("%q is quoted as %s, and read as %q (%v)", word, quoted, read, err)
		}
	})
}

func TestCommandsOfALocalRun(t *testing.T) {
	run, copying := LocalRun{DataDir: "my state", File: "r.yaml"}, LocalRun{DataDir: ".mqb/copies/a"}
	for _, c := range []struct {
		LocalRun
		advice, want string
	}{
		{run, "run `mqbctl checkpoint set r t-0 earliest`, which", "run `mqbctl checkpoint set r t-0 earliest --data-dir 'my state'`, which"},
		{run, "`mqbctl checkpoint set -- r -t-0 5`", "`mqbctl checkpoint set --data-dir 'my state' -- r -t-0 5`"},
		{run, "run `mqbctl apply FILE --position keep`", "run `mqbctl run r.yaml --position keep --data-dir 'my state'`"},
		{run, "run `mqbctl resume r`", "run the same command again"},
		{run, "see `mqbctl verify r`", "see `mqbctl verify r`"},
		{copying, "run `mqbctl apply FILE --position earliest`", "run the copy with --no-resume"},
	} {
		if got := c.Rewrite(c.advice); got != c.want || c.Rewrite(got) != got {
			t.Errorf("%q becomes %q and then %q, want %q", c.advice, got, c.Rewrite(got), c.want)
		}
	}
}
