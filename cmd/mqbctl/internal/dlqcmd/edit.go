package dlqcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// letterHeading begins the line before each payload. The payload itself is not quoted, since it may be broken JSON.
const letterHeading = "### "

const editHelp = `# Fix the payloads, save, and close the editor. The letters in this file are then replayed.
# Keep the lines that begin with ###. To leave a letter in the dlq, delete that line and its payload.
# To cancel, delete everything.
`

// editRequestBytes keeps a request within the limit of a node, even if JSON escapes every byte.
const editRequestBytes = 256 << 10

// maxEditedBytes bounds the file that the editor has saved.
const maxEditedBytes = 64 << 20

// EditedLetter is a part of the file in the editor.
type EditedLetter struct {
	ID      letter.Key
	Payload string
}

// editLetters lets the user edit the selected letters, and stores the changes in the dlq. It returns the letters to replay.
func (d *dlqCommands) editLetters(ctx context.Context, queue letterQueue) ([]letter.Key, error) {
	shown, err := queue.Show(ctx, dlq.ShowRequest{Selection: d.selection, Limit: dlq.MaxShown})
	if err != nil {
		return nil, err
	}

	text, originals := FormatForEditor(shown.Letters)
	d.Warn(shown.Notes)
	if shown.More {
		d.Warn([]string{"the editor gets the first " + countLetters(len(shown.Letters)) + ", and there are more"})
	}

	if n := len(shown.Letters) - len(originals); n > 0 {
		d.Warn([]string{"left out " + countLetters(n) + " that an editor would damage, such as binary ones"})
	}

	if len(originals) == 0 {
		return nil, nil
	}

	f, err := os.CreateTemp("", "mqb-dlq-*.txt")
	if err != nil {
		return nil, err
	}

	_, err = f.WriteString(text)
	if err = cmp.Or(err, f.Close()); err == nil {
		err = d.runEditor(f.Name())
	}

	if err != nil {
		return nil, &api.Error{Message: errors.Join(err, os.Remove(f.Name())).Error(), Code: api.CodeFailed, Hint: "no letter was edited; set EDITOR to your editor"}
	}

	ids, err := storeEdits(ctx, queue, f.Name(), originals)
	if err != nil {
		return nil, cli.WithHint(err, KeptEdits+f.Name())
	}

	return ids, os.Remove(f.Name())
}

// KeptEdits begins the hint that names the file, if it stays after a failure.
const KeptEdits = "your edits are in "

// keptEditsHint returns that hint, or "".
func keptEditsHint(err error) string {
	if hint := api.AsError(err).Hint; strings.HasPrefix(hint, KeptEdits) {
		return hint
	}

	return ""
}

// runEditor starts $EDITOR through the shell, since it may have arguments. An interrupt is the editor's to handle.
func (d *dlqCommands) runEditor(path string) error {
	editor := cmp.Or(os.Getenv("EDITOR"), os.Getenv("VISUAL"), "vi")
	cmd := exec.Command("/bin/sh", "-c", editor+` "$1"`, editor, path) // #nosec G204 G702 -- the user's own editor
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stderr, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("editor %s: %w", editor, err)
	}

	return nil
}

// FormatForEditor leaves out the letters that ParseEdited would not return as they are.
func FormatForEditor(letters []dlq.Letter) (text string, payloads map[letter.Key]string) {
	var out strings.Builder
	out.WriteString(editHelp)
	payloads = map[letter.Key]string{}
	for _, l := range letters {
		if p := l.Payload.Text; p != nil && !strings.Contains("\n"+*p, "\n"+letterHeading) && !strings.Contains(*p, "\x00") {
			fmt.Fprintf(&out, "%s%s %s\n%s\n", letterHeading, l.ID, cli.SafeText(l.Reason), *p)
			payloads[l.ID] = *p
		}
	}

	return out.String(), payloads
}

// ParseEdited reads the file from the editor. It may have only the letters that the editor got.
func ParseEdited(text string, originals map[letter.Key]string) (letters []EditedLetter, err error) {
	seen, number, offset, start := map[letter.Key]bool{}, 0, 0, 0
	for line := range strings.Lines(text) {
		number, offset = number+1, offset+len(line)
		heading, isHeading := strings.CutPrefix(line, letterHeading)
		switch {
		case !utf8.ValidString(line):
			return nil, fmt.Errorf("line %d is not UTF-8", number)
		case isHeading:
			var id letter.Key
			word, _, _ := strings.Cut(strings.TrimSpace(heading), " ")
			err := id.UnmarshalText([]byte(word))
			if _, isKnown := originals[id]; err != nil || !isKnown || seen[id] {
				return nil, fmt.Errorf("line %d: %.40q is not the id of one of the letters, or occurs twice", number, word)
			}

			letters, seen[id], start = append(letters, EditedLetter{ID: id}), true, offset
		case len(letters) > 0:
			letters[len(letters)-1].Payload = strings.TrimSuffix(text[start:offset], "\n")
		case !strings.HasPrefix(line, "#") && strings.TrimSpace(line) != "":
			return nil, fmt.Errorf("line %d belongs to no letter (keep the line with ### before it)", number)
		}
	}

	return letters, nil
}

func storeEdits(ctx context.Context, queue letterQueue, path string, originals map[letter.Key]string) (ids []letter.Key, err error) {
	text, err := limit.ReadFile(path, maxEditedBytes)
	if err != nil {
		return nil, err
	}

	letters, err := ParseEdited(string(text), originals)
	if err != nil {
		return nil, err
	}

	var requests []dlq.EditRequest
	size := 0
	for _, l := range letters {
		ids = append(ids, l.ID)
		original := originals[l.ID]
		if !strings.HasSuffix(original, "\n") {
			l.Payload = strings.TrimRight(l.Payload, "\n") // empty lines between letters
		}

		switch {
		case l.Payload == original:
			continue
		case l.Payload == "":
			return nil, fmt.Errorf("letter %s has no payload (to skip it, also delete its line with ###)", l.ID)
		case strings.Contains(l.Payload, "\n") && !strings.Contains(original, "\n") && !jsontext.Valid([]byte(l.Payload)):
			// The user may have deleted the heading of the next letter, but not its payload.
			return nil, fmt.Errorf("letter %s now has several lines that are not one JSON value", l.ID)
		}

		if size += len(l.Payload); requests == nil || size > editRequestBytes {
			requests, size = append(requests, dlq.EditRequest{Payloads: map[letter.Key]string{}}), len(l.Payload)
		}

		requests[len(requests)-1].Payloads[l.ID] = l.Payload
	}

	for _, req := range requests {
		edited, err := queue.Edit(ctx, req)
		if err != nil {
			return nil, err
		}

		if gone := len(req.Payloads) - edited.Letters; gone > 0 {
			return nil, fmt.Errorf("another command has replayed or purged %s that you edited", countLetters(gone))
		}
	}

	return ids, nil
}
