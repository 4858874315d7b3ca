package help

import (
	"cmp"
	"path"
	"regexp"
	"strings"
	"unicode/utf8"
)

// terminalPage turns the Markdown of a generated page into plain text. The rows of its tables are too wide for a
// terminal, so each becomes a paragraph.
type terminalPage struct {
	path  string // in docs/reference/generated
	width int
}

const (
	codeSpan = "``.+?``|`[^`]*`"
	indent   = "    "
)

var (
	markup = regexp.MustCompile(`\[((?:` + codeSpan + "|[^\\]`])+)\\]\\(([^)\\s]+)\\)|" + codeSpan + `|\*\*`)
	// word doesn't end inside of code, which a reader may want to copy.
	word = regexp.MustCompile(`(?:` + codeSpan + `|\S)+`)
)

func (p terminalPage) render(markdown string) string {
	var out strings.Builder
	for rest := strings.TrimSpace(markdown); rest != ""; rest = strings.TrimLeft(rest, "\n") {
		var block string
		if strings.HasPrefix(rest, "```") {
			_, rest, _ = strings.Cut(rest, "\n")
			block, rest, _ = strings.Cut(rest, "\n```")
			out.WriteString(indent + strings.ReplaceAll(block, "\n", "\n"+indent) + "\n\n")

			continue
		}

		if block, rest, _ = strings.Cut(rest, "\n\n"); !strings.HasPrefix(block, "<!--") {
			out.WriteString(p.renderBlock(block) + "\n")
		}
	}

	return strings.TrimSuffix(out.String(), "\n")
}

func (p terminalPage) renderBlock(block string) string {
	var out strings.Builder
	switch {
	case strings.HasPrefix(block, "#"):
		title := strings.ReplaceAll(strings.TrimLeft(block, "# "), "`", "")
		return title + "\n" + strings.Repeat("-", utf8.RuneCountInString(title)) + "\n"
	case strings.HasPrefix(block, "|"):
		rows := strings.Split(block, "\n")
		header := cellsOf(rows[0])
		if strings.HasPrefix(header[0], "Other ") { // its rows make no sense without it
			out.WriteString(header[0] + ":\n")
		}

		for _, row := range rows[min(2, len(rows)):] {
			out.WriteString(p.renderRow(header, cellsOf(row)))
		}
	default:
		for item := range strings.SplitSeq(strings.ReplaceAll(block, "\n- ", "\x00- "), "\x00") {
			out.WriteString(p.wrap(item, ""))
		}
	}

	return out.String()
}

func cellsOf(row string) []string {
	cells := strings.Split(strings.ReplaceAll(strings.Trim(row, "|"), `\|`, "\x00"), "|")
	for i, cell := range cells {
		cells[i] = strings.ReplaceAll(strings.TrimSpace(cell), "\x00", "|")
	}

	return cells
}

func (p terminalPage) renderRow(header, cells []string) string {
	title, details := cells[0], ""
	for i := 1; i < min(len(header), len(cells)); i++ {
		switch cell := cells[i]; {
		case cell == "":
		case header[i] == "Takes", header[i] == "Use":
			title += ": " + cell
		case header[i] == "Default" && cell == "required":
			title += "; required"
		case header[i] == "Default":
			title += "; default " + cell
		case len(header) == 2, header[i] == "Meaning", header[i] == "Returns":
			details += p.wrap(cell, indent)
		default:
			details += p.wrap(header[i]+": "+cell, indent)
		}
	}

	return p.wrap(title, "") + details
}

// wrap breaks a paragraph into lines that begin with prefix.
func (p terminalPage) wrap(text, prefix string) string {
	var out strings.Builder
	separator, column := prefix, len(prefix)-1

	for _, next := range word.FindAllString(markup.ReplaceAllStringFunc(text, p.replaceMarkup), -1) {
		length := utf8.RuneCountInString(next)
		if column += 1 + length; column > p.width && out.Len() > 0 {
			separator, column = "\n"+prefix, len(prefix)+length
		}

		out.WriteString(separator + next)
		separator = " "
	}

	return out.String() + "\n"
}

// replaceMarkup leaves code as it is, and follows the text of a link with the command or the file that it leads to.
func (p terminalPage) replaceMarkup(text string) string {
	link := markup.FindStringSubmatch(text)
	switch {
	case text == "**":
		return ""
	case link[1] == "":
		return text
	case strings.Contains(link[2], "://"):
		return link[1] + " (" + link[2] + ")"
	}

	file, anchor, _ := strings.Cut(link[2], "#")
	if file == "" {
		return link[1]
	}

	target := path.Join(path.Dir(p.path), file)
	name := strings.TrimSuffix(path.Base(target), ".md")
	switch {
	case target == "middlewares.md":
		name = cmp.Or(anchor, "steps")
	case path.Dir(target) != "connectors" && target != "configuration.md" && target != "expressions.md" && target != "functions.md":
		if file = path.Join("docs/reference/generated", target); link[1] == path.Base(file) {
			return file
		}

		return link[1] + " (" + strings.TrimSuffix(file+"#"+anchor, "#") + ")"
	}

	if link[1] == "`"+name+"`" {
		return link[1]
	}

	return link[1] + " (`mqbctl help " + name + "`)"
}
