package fileconfig

import (
	"fmt"
	"path"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/route"
)

// TakesFiles reports whether an input takes each file out of its folder after reading it.
func TakesFiles(c *Config) bool { return c.Delete || c.MoveTo != "" }

// FailsOnReplace reports whether a new file under the name of a finished one is a gap.
func FailsOnReplace(c *Config) bool { return c.OnReplace == "fail" }

// checkDropFolder checks the keys that say when a file is complete, and what happens to it afterwards.
func (c *Config) checkDropFolder(side route.Side) (errs []error) {
	refuse := func(key string, isWrong bool, why string) {
		if isWrong {
			errs = append(errs, fmt.Errorf("%s: %s", key, why))
		}
	}

	for _, key := range []struct {
		name           string
		isSet, isTaker bool
	}{
		{"delete", c.Delete && side == route.Input, true}, // on an output, it only gets a remark
		{"move_to", c.MoveTo != "", true},
		{"complete_files", c.CompleteFiles, false},
		{"unchanged_for", c.UnchangedFor != 0, false},
		{"on_replace", c.OnReplace != "", false},
	} {
		switch {
		case !key.isSet:
		case side == route.Output:
			refuse(key.name, true, "has an effect only on an input")
		case key.isTaker && (c.Mode == "subscribe" || c.Mode == "group_subscribe"):
			refuse(key.name, true, "would take the file away from other subscribers (use mode: consume)")
		default:
			refuse(key.name, disk.IsPipe(c.Path), "is for files, not for a pipe")
		}
	}

	refuse("move_to", c.MoveTo != "" && c.Delete, "contradicts delete (remove one of them)")
	refuse("move_to", c.MoveTo != "" && c.readsMovedFiles(), "the path would match the moved files (name a directory outside of it)")
	refuse("complete_files", c.CompleteFiles && c.IsTyped(), "has no effect with format: "+c.Format+", which has no lines (remove it)")
	refuse("on_replace", c.OnReplace != "" && TakesFiles(c), "has no effect with delete or move_to, where a name that comes again is a new file (remove it)")
	refuse("on_replace", c.OnReplace != "" && c.IsTyped(), "has no effect with format: "+c.Format+", where a replaced file is always a gap (remove it)")
	refuse("unchanged_for", c.UnchangedFor < 0, "must not be negative")
	refuse("unchanged_for", c.UnchangedFor > 0 && c.StartsAtEnd(), "is for whole files, not for starting at the end (use mode: consume)")

	return errs
}

// readsMovedFiles reports whether the input would find its files again. They keep their path below the static
// part of the pattern, so in a subdirectory only ** can match them.
func (c *Config) readsMovedFiles() bool {
	root, pattern := doublestar.SplitPattern(absolutePath(c.Path))
	target := absolutePath(c.MoveTo)
	below, isBelow := strings.CutPrefix(target, strings.TrimSuffix(root, "/")+"/")

	return target == root || target == path.Dir(absolutePath(c.Path)) || isBelow && strings.Contains(pattern, "**") && !isHidden(below)
}
