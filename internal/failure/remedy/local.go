package remedy

import (
	"regexp"
	"strings"
)

// LocalRun is mqbctl run or copy, whose positions are in a directory instead of a cluster.
type LocalRun struct {
	DataDir string
	// File is the file of the routes. It is "" for a copy.
	File string
}

var quotedCommand = regexp.MustCompile("`mqbctl [^`]+`")

// Rewrite turns the commands of advice into those that work without a cluster. Rewriting its result changes nothing.
func (r LocalRun) Rewrite(text string) string {
	if !strings.Contains(text, "`mqbctl ") {
		return text
	}

	return quotedCommand.ReplaceAllStringFunc(text, func(quoted string) string {
		command := strings.Trim(quoted, "`")
		words, dataDir := strings.SplitN(command, " ", 4), "--data-dir "+shellWord(r.DataDir)
		position, isApply := strings.CutPrefix(command, "mqbctl apply FILE")

		switch {
		case strings.Contains(command, dataDir):
			return quoted
		case isApply && r.File != "":
			return "`mqbctl run " + shellWord(r.File) + position + " " + dataDir + "`"
		case isApply && strings.HasSuffix(position, "earliest"):
			return "the copy with --no-resume"
		case words[1] == "pause":
			return "nothing while you repair it"
		case isApply, words[1] == "resume":
			return "the same command again"
		case len(words) == 4 && words[1] == "checkpoint" && strings.HasPrefix(words[3], "-- "):
			return "`mqbctl checkpoint " + words[2] + " " + dataDir + " " + words[3] + "`"
		case words[1] == "checkpoint":
			return "`" + command + " " + dataDir + "`"
		}

		return quoted
	})
}
