package repository

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	codeBlock    = regexp.MustCompile("(?ms)^ *```.*?^ *```$")
	codeSpan     = regexp.MustCompile("`[^`\n]*`")
	markdownLink = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading      = regexp.MustCompile(`(?m)^#+ +(.+)$`)
	notInAnchor  = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

func TestEachRelativeLinkLeadsToAFileAndAHeading(t *testing.T) {
	t.Parallel()

	links := 0
	err := filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		if entry.IsDir() && path != "." && (strings.HasPrefix(entry.Name(), ".") || entry.Name() == "bin") {
			return filepath.SkipDir
		}

		// The other two are parts of generated pages, which are checked themselves.
		if filepath.Ext(path) != ".md" || path == filepath.Join("route", "document.md") || path == filepath.Join("internal", "expr", "reference.md") {
			return nil
		}

		text := codeSpan.ReplaceAllString(readMarkdown(t, path), "")
		for _, match := range markdownLink.FindAllStringSubmatch(text, -1) {
			file, anchor, _ := strings.Cut(match[1], "#")
			if strings.Contains(file, ":") {
				continue // another site
			}

			links++
			target := path
			if file != "" {
				target = filepath.Join(filepath.Dir(path), file)
			}

			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: link to %s: no such file", path, match[1])
				continue
			}

			if anchor != "" && !headingAnchors(readMarkdown(t, target))[anchor] {
				t.Errorf("%s: link to %s: no such heading", path, match[1])
			}
		}

		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	if links < 50 {
		t.Errorf("found only %d links", links)
	}
}

func TestEachRunbookOfAnAlertIsAHeadingOfTheManual(t *testing.T) {
	t.Parallel()

	rules := readMarkdown(t, "deploy/monitoring/alerts.yml")
	links := regexp.MustCompile(`runbook_url: \S+/(docs/\S+)#(\S+)`).FindAllStringSubmatch(rules, -1)
	if all := strings.Count(rules, "runbook_url:"); len(links) != all || all == 0 {
		t.Errorf("%d of %d runbooks name a heading in docs/", len(links), all)
	}

	for _, link := range links {
		if !headingAnchors(readMarkdown(t, link[1]))[link[2]] {
			t.Errorf("%s has no heading %s", link[1], link[2])
		}
	}
}

func readMarkdown(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	return codeBlock.ReplaceAllString(string(text), "")
}

// headingAnchors returns the anchors that GitHub gives to the headings of a page.
func headingAnchors(text string) map[string]bool {
	anchors := map[string]bool{}
	for _, match := range heading.FindAllStringSubmatch(text, -1) {
		plain := notInAnchor.ReplaceAllString(strings.ToLower(match[1]), "")
		anchors[strings.ReplaceAll(plain, " ", "-")] = true
	}

	return anchors
}

// The manual tells what a log line means, so its messages must be those of the code.
func TestEachMessageOfTheLogPageIsInTheCode(t *testing.T) {
	t.Parallel()

	var code strings.Builder
	err := filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
			return err
		}

		text, err := os.ReadFile(path)
		code.Write(text)

		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	messages := 0
	_, section, _ := strings.Cut(readMarkdown(t, "docs/operation/troubleshooting.md"), "\n## Read the log\n")
	for line := range strings.Lines(section) {
		if !strings.HasPrefix(line, "| `") {
			continue
		}

		cell, _, _ := strings.Cut(line[2:], " | ")
		for _, span := range codeSpan.FindAllString(cell, -1) {
			message, _, _ := strings.Cut(strings.Trim(span, "`"), " by=")
			if strings.HasPrefix(message, "raft: ") {
				continue // written by the library
			}

			messages++
			for part := range strings.SplitSeq(message, "…") {
				if !strings.Contains(code.String(), strings.TrimSpace(part)) {
					t.Errorf("no code writes %q", message)
				}
			}
		}
	}

	if messages < 10 {
		t.Errorf("found only %d messages", messages)
	}
}
