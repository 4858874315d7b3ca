package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	"github.com/goccy/go-yaml"
	"github.com/mattn/go-isatty"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/internal/wording"
)

func checkFormat(f string) error {
	switch f {
	case "table", "json", "yaml":
		return nil
	}

	return fmt.Errorf("output format %q: use table, json or yaml", f)
}

// print writes v in the format of -o; table writes the human-readable form.
func (c *cli) print(v any, table func(io.Writer)) error {
	encode := asJSON
	switch c.format {
	case "json":
	case "yaml":
		encode = asYAML
	default:
		table(c.out)
		return nil
	}

	text, err := encode(v)
	if err == nil {
		_, err = c.out.Write(text)
	}

	return err
}

func (c *cli) warn(warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(c.err, "warning:", warning)
	}
}

// asJSON escapes control characters, for example as \u001b.
func asJSON(v any) ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "  ")
	if err := enc.Encode(v); err != nil {
		return nil, err
	}

	var out bytes.Buffer
	for _, r := range b.String() {
		if r != '\n' && isControl(r) { // in JSON, only strings can contain one
			fmt.Fprintf(&out, `\u%04x`, r)
		} else {
			out.WriteRune(r)
		}
	}

	return out.Bytes(), nil
}

// asYAML converts JSON, so that both formats have the same keys. Values with control
// characters stay JSON, which is valid YAML and escapes them.
func asYAML(v any) ([]byte, error) {
	b, err := asJSON(v)
	if err != nil {
		return nil, err
	}

	text, err := yaml.JSONToYAML(b)
	if err != nil || bytes.ContainsFunc(text, func(r rune) bool { return r != '\n' && isControl(r) }) {
		return b, err
	}

	return text, nil
}

// isControl reports whether r can change the terminal, for example move the cursor or
// reverse the direction of the text.
func isControl(r rune) bool {
	return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)
}

// safeWriter replaces control characters in messages, which may contain names from other
// systems.
type safeWriter struct{ io.Writer }

func (m safeWriter) Write(p []byte) (int, error) {
	_, err := m.Writer.Write(replaceControls(p))
	return len(p), err
}

func replaceControls(p []byte) []byte {
	return bytes.Map(func(r rune) rune {
		if r != '\n' && r != '\t' && isControl(r) {
			return '?'
		}

		return r
	}, p)
}

// writeTable writes a table with aligned columns.
func writeTable(w io.Writer, header string, rows [][]string) {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, strings.ReplaceAll(header, " ", "\t"))
	for _, r := range rows {
		for i, cell := range r {
			r[i] = safeText(cell)
		}

		fmt.Fprintln(tw, strings.Join(r, "\t"))
	}

	_ = tw.Flush()
}

// safeText replaces control characters, since names may come from other systems. An empty
// string becomes "-".
func safeText(s string) string {
	if s == "" {
		return "-"
	}

	return strings.Map(func(r rune) rune {
		if r == '\n' || r == '\t' {
			return ' '
		}

		if isControl(r) {
			return '?'
		}

		return r
	}, s)
}

// formatAge formats the time since t in one or two units.
func formatAge(t, now time.Time) string {
	if t.IsZero() {
		return ""
	}

	d := max(now.Sub(t), 0).Truncate(time.Second)
	switch {
	case d < time.Hour:
		return d.String()
	case d < 48*time.Hour:
		return strings.TrimSuffix(d.Truncate(time.Minute).String(), "0s")
	}

	return fmt.Sprintf("%dd%dh", int(d.Hours())/24, int(d.Hours())%24)
}

// formatLag formats the distance to the end of an input, in records or bytes.
func formatLag(n int64, inBytes bool) string {
	if inBytes && n >= 0 {
		return wording.Size(n)
	}

	return formatCount(n)
}

// formatDelay formats the age of the oldest waiting record; "" if it is unknown.
func formatDelay(lag, seconds int64) string {
	if seconds < 0 || lag < 0 && seconds == 0 {
		return ""
	}

	return (time.Duration(seconds) * time.Second).String()
}

func formatCount(n int64) string {
	if n < 0 {
		return ""
	}

	return fmt.Sprint(n)
}

// watchInterval is how often a watch polls. Polling needs no state in the server, so it
// survives the loss of a node.
const watchInterval = time.Second

// statusAgeField changes with every poll, so a watch doesn't count it as a change.
var statusAgeField = regexp.MustCompile(`,"status_age_seconds":[^,}]*`)

// showOrWatch prints the result of fetch. With watch, it prints every change until ctx ends,
// even if the node is unreachable for a while.
func showOrWatch[T any](ctx context.Context, c *cli, watch bool, fetch func(context.Context) (T, error), table func(io.Writer, T)) error {
	if !watch {
		v, err := fetch(ctx)
		if err != nil {
			return err
		}

		return c.print(v, func(w io.Writer) { table(w, v) })
	}

	screen := c.format == "table" && isTerminal(c.out)
	var last []byte
	for range wait.Poll(ctx, watchInterval) {
		v, err := fetch(ctx)
		if ctx.Err() != nil {
			return nil // an interrupt ends a watch
		}

		if err != nil && api.AsError(err).Code != api.CodeUnreachable {
			return err
		}

		now, encodeErr := json.Marshal(v)
		if encodeErr != nil {
			return encodeErr
		}

		if err != nil {
			now = []byte(api.AsError(err).Message)
		}

		content := statusAgeField.ReplaceAll(now, nil)
		if screen || !bytes.Equal(content, last) {
			if screen {
				fmt.Fprint(c.out, clearScreen)
			}

			switch {
			case err != nil:
				fmt.Fprintf(c.err, "mqbctl: %s\n", now)
			case c.format == "json":
				fmt.Fprintf(c.out, "%s\n", replaceControls(now))
			case c.format == "yaml":
				fmt.Fprintln(c.out, "---")
				fallthrough
			default:
				if err := c.print(v, func(w io.Writer) { table(w, v) }); err != nil {
					return err
				}

				if c.format == "table" && !screen {
					fmt.Fprintln(c.out)
				}
			}
		}

		last = content
	}

	return nil
}

// clearScreen clears the terminal and moves the cursor to the top left.
const clearScreen = "\x1b[H\x1b[2J"

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}
