package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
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
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// CheckFormat refuses an unknown value of -o.
func CheckFormat(f string) error {
	switch f {
	case "table", "json", "yaml":
		return nil
	}

	return fmt.Errorf("output format %q: use table, json or yaml", f)
}

// Print writes v in the format of -o; table writes the human-readable form.
func (c *App) Print(v any, table func(io.Writer)) error {
	encode := asJSON
	switch c.Format {
	case "json":
	case "yaml":
		encode = AsYAML
	default:
		table(c.Out)
		return nil
	}

	text, err := encode(v)
	if err == nil {
		_, err = c.Out.Write(text)
	}

	return err
}

// Warn prints warnings to standard error.
func (c *App) Warn(warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(c.Err, "warning:", warning)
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
		if r != '\n' && IsControl(r) { // in JSON, only strings can contain one
			fmt.Fprintf(&out, `\u%04x`, r)
		} else {
			out.WriteRune(r)
		}
	}

	return out.Bytes(), nil
}

// AsYAML converts JSON, so that both formats have the same keys. Values with control
// characters stay JSON, which is valid YAML and escapes them.
func AsYAML(v any) ([]byte, error) {
	b, err := asJSON(v)
	if err != nil {
		return nil, err
	}

	text, err := yaml.JSONToYAML(b)
	if err != nil || bytes.ContainsFunc(text, func(r rune) bool { return r != '\n' && IsControl(r) }) {
		return b, err
	}

	return text, nil
}

// IsControl reports whether r can change the terminal, for example move the cursor or
// reverse the direction of the text.
func IsControl(r rune) bool {
	return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)
}

// SafeWriter replaces control characters in messages, which may contain names from other
// systems.
type SafeWriter struct{ io.Writer }

func (m SafeWriter) Write(p []byte) (int, error) {
	_, err := m.Writer.Write(ReplaceControls(p))
	return len(p), err
}

// ReplaceControls replaces all control characters except newlines and tabs.
func ReplaceControls(p []byte) []byte {
	return bytes.Map(func(r rune) rune {
		if r != '\n' && r != '\t' && IsControl(r) {
			return '?'
		}

		return r
	}, p)
}

// WriteTable writes a table with aligned columns.
func WriteTable(w io.Writer, header string, rows [][]string) {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, strings.ReplaceAll(header, " ", "\t"))
	for _, r := range rows {
		for i, cell := range r {
			r[i] = SafeText(cell)
		}

		fmt.Fprintln(tw, strings.Join(r, "\t"))
	}

	_ = tw.Flush()
}

// SafeText replaces control characters, since names may come from other systems. An empty
// string becomes "-".
func SafeText(s string) string {
	if s == "" {
		return "-"
	}

	return strings.Map(func(r rune) rune {
		if r == '\n' || r == '\t' {
			return ' '
		}

		if IsControl(r) {
			return '?'
		}

		return r
	}, s)
}

// FormatAge formats the time since t in one or two units.
func FormatAge(t, now time.Time) string {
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

// FormatLag formats the distance to the end of an input, in records or bytes.
func FormatLag(n int64, inBytes bool) string {
	if inBytes && n >= 0 {
		return wording.Size(n)
	}

	return formatCount(n)
}

// FormatDelay formats the age of the oldest waiting record; "" if it is unknown.
func FormatDelay(lag, seconds int64) string {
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

// WatchInterval is how often a watch polls. Polling needs no state in the server, so it
// survives the loss of a node.
const WatchInterval = time.Second

// statusAgeField changes with every poll, so a watch doesn't count it as a change.
var statusAgeField = regexp.MustCompile(`,"status_age_seconds":[^,}]*`)

// ShowOrWatch prints the result of fetch. With watch, it prints every change until ctx ends,
// even if the node is unreachable for a while.
func ShowOrWatch[T any](ctx context.Context, c *App, watch bool, fetch func(context.Context) (T, error), table func(io.Writer, T)) error {
	if !watch {
		v, err := fetch(ctx)
		if err != nil && !errors.As(err, &PartialError{}) {
			return err
		}

		return cmp.Or(c.Print(v, func(w io.Writer) { table(w, v) }), err)
	}

	screen := c.Format == "table" && IsTerminal(c.Out)
	var last []byte
	for range wait.Poll(ctx, WatchInterval) {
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

		isPartial := errors.As(err, &PartialError{})
		if isPartial {
			now = append(now, err.Error()...)
		} else if err != nil {
			now = []byte(api.AsError(err).Message)
		}

		content := statusAgeField.ReplaceAll(now, nil)
		if screen || !bytes.Equal(content, last) {
			if screen {
				fmt.Fprint(c.Out, ClearScreen)
			}

			switch {
			case isPartial:
				table(c.Out, v)
				fmt.Fprintln(c.Err, "mqbctl:", c.BriefFailure(api.AsError(err)))
			case err != nil:
				fmt.Fprintf(c.Err, "mqbctl: %s\n", now)
			case c.Format == "json":
				fmt.Fprintf(c.Out, "%s\n", ReplaceControls(now))
			case c.Format == "yaml":
				fmt.Fprintln(c.Out, "---")
				fallthrough
			default:
				if err := c.Print(v, func(w io.Writer) { table(w, v) }); err != nil {
					return err
				}

				if c.Format == "table" && !screen {
					fmt.Fprintln(c.Out)
				}
			}
		}

		last = content
	}

	return nil
}

// ClearScreen clears the terminal and moves the cursor to the top left.
const ClearScreen = "\x1b[H\x1b[2J"

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}

// PrintDryRun says that nothing was changed, if dry is set.
func PrintDryRun(w io.Writer, dry bool) {
	if dry {
		fmt.Fprintln(w, "\nnothing was changed (dry run)")
	}
}
