package demo

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/demo/count"
)

// The picture needs a terminal of this size. It leaves the last row and column empty.
const minColumns, minRows = 80, 24

// style is the parameter of an ANSI sequence. Colour only repeats what a word or a sign says.
type style string

const (
	plain   style = ""
	bold    style = "1"
	dim     style = "2"
	good    style = "1;32"
	warning style = "33"
	alarm   style = "1;31"
)

var (
	nodeStyles = [len(nodeNames)]style{"36", "35", "34"}
	toneStyles = map[tone]style{tonePlain: plain, toneFault: warning, toneRefusal: alarm}
)

// painter draws a view.
type painter struct{ hasColor bool }

func (p painter) paint(s style, text string) string {
	if !p.hasColor || s == plain {
		return text
	}

	return "\x1b[" + string(s) + "m" + text + "\x1b[0m"
}

// picture returns at most this many lines. The story gets those that nothing else needs.
func (p painter) picture(v *view, rows int) []string {
	const legend = "OWNERS OVER TIME    " + awaySign + " away  " + refusalSign + " refused"
	header := fmt.Sprintf(" %-12s  %-*s  OWNER EPOCH   WRITTEN", "PARTITION", laneWidth, legend)
	top := []string{p.title(v), "", p.nodes(v), "", p.paint(dim, header)}
	for i := range partitions {
		top = append(top, p.partition(v, i))
	}

	bottom := []string{p.progress(v)}
	if v.invitation != nil {
		bottom = append(bottom, p.invitation(v)...)
	}

	// The story has its usual height from the start, so that the lines below it stay in place.
	story := p.story(v, rows-len(top)-len(bottom)-2)
	for len(story) < minRows-1-len(top)-len(bottom)-2 {
		story = append(story, "")
	}

	return append(append(append(append(top, ""), story...), ""), bottom...)
}

func (p painter) title(v *view) string {
	const name, subject = "mqb demo", "Kill a node, freeze another, and count every record"
	return fmt.Sprintf(" %s  %-60s%8s", p.paint(bold, name), subject, formatElapsed(v.now.Sub(v.started)))
}

func (p painter) nodes(v *view) string {
	line := " "
	for i, node := range v.nodes {
		sign, state, look := "●", string(node.state), plain
		switch node.state {
		case nodeRunning:
			state += ", owns " + strconv.Itoa(len(v.ownedBy(node.name)))
		case nodeStarting:
			sign, look = "○", dim
		default:
			sign, state, look = "○", strings.ToUpper(state), alarm
		}

		line += p.paint(nodeStyles[i], sign+" "+node.name) + " " + p.paint(look, fmt.Sprintf("%-21s", state))
	}

	return strings.TrimRight(line, " ")
}

func (p painter) partition(v *view, i int) string {
	name := partitionName(i)
	run := v.lastRun(name)
	owner, epoch := p.paint(dim, "-    "), "-"
	if run.Epoch > 0 {
		epoch = strconv.FormatUint(run.Epoch, 10)
	}

	if run.Epoch > 0 && run.End == "" {
		owner = p.paint(nodeStyles[nodeIndex(run.Node)], fmt.Sprintf("%-5s", run.Node))
	}

	return fmt.Sprintf(" %-12s  %s  %s %5s %9s", name, p.lane(v, name), owner, epoch, formatNumber(v.written[i]))
}

// story returns the last entries that fit into this many lines.
func (p painter) story(v *view, rows int) (lines []string) {
	for i := len(v.story) - 1; i >= 0; i-- {
		entry := v.story[i]
		margin := p.paint(dim, fmt.Sprintf("%6s", formatElapsed(entry.at.Sub(v.started)))) + "  "
		text := entry.text
		if entry.tone == toneRefusal {
			text = refusalSign + " " + text
		}

		var wrapped []string
		for _, line := range wrap(text, minColumns-9) {
			wrapped, margin = append(wrapped, margin+p.paint(toneStyles[entry.tone], line)), strings.Repeat(" ", 8)
		}

		if len(wrapped)+len(lines) > rows {
			break
		}

		lines = append(wrapped, lines...)
	}

	return lines
}

func (p painter) progress(v *view) string {
	if result := v.result; result != nil {
		sign, look := "✓", good
		if result.Lost > 0 || result.Doubled > 0 {
			sign, look = refusalSign, alarm
		}

		return " " + p.paint(look, sign+" "+formatResult(*result)) + p.paint(dim, "   counted in the output files")
	}

	const width = 46
	written := v.totalWritten()
	filled := int(min(written*width/totalRecords, width))
	bar := strings.Repeat("█", filled) + p.paint(dim, strings.Repeat("░", width-filled))
	return fmt.Sprintf(" %s  %9s of %s records", bar, formatNumber(written), formatNumber(totalRecords))
}

// invitation suggests the last two nodes, because the first one serves the console.
func (p painter) invitation(v *view) []string {
	row := func(label, command, note string) string {
		return fmt.Sprintf(" %-8s %s%s", label, p.paint(bold, command), p.paint(dim, note))
	}
	kill := func(signal string, node nodeView) string {
		return fmt.Sprintf("%-19s", fmt.Sprint("kill -", signal, " ", node.pid))
	}
	second, third := v.nodes[1], v.nodes[2]

	return []string{
		row("Console", v.invitation.consoleURL, "  works once"),
		row("mqbctl", ". "+v.invitation.settingsFile, "  then mqbctl console for a new link"),
		row("Try it", kill("9", second), "kills "+second.name+", which starts again after "+formatElapsed(restartDelay)),
		row("", kill("STOP", third), "freezes "+third.name+"; -USR1 does it just before a commit"),
		row("", kill("CONT", third), "wakes it up.  Ctrl-C here ends the demo."),
	}
}

// wrap breaks a text between words.
func wrap(text string, width int) (lines []string) {
	for word := range strings.FieldsSeq(text) {
		if last := len(lines) - 1; last >= 0 && len([]rune(lines[last]+word)) < width {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}

	return lines
}

func formatResult(r count.Result) string {
	return fmt.Sprintf("%s records, %s lost, %s doubled", formatNumber(r.Records), formatNumber(r.Lost), formatNumber(r.Doubled))
}

// formatNumber groups the digits of a count: 1,200,000.
func formatNumber(n int64) string {
	if n < 1000 {
		return strconv.FormatInt(n, 10)
	}

	return fmt.Sprintf("%s,%03d", formatNumber(n/1000), n%1000)
}

// formatElapsed returns at most six characters.
func formatElapsed(d time.Duration) string {
	switch {
	case d < 1000*time.Second:
		return fmt.Sprintf("%d s", d/time.Second)
	case d < 100*time.Minute:
		return fmt.Sprintf("%d min", d/time.Minute)
	}

	return fmt.Sprintf("%d h", d/time.Hour)
}
