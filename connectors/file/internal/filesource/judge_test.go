package filesource

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
)

// The judge of a history knows only what the loggers have done, and which lines have been committed.
// It demands no line of a deleted file, and the loggers never write during a copy or to an older file:
// TestLinesThatALogSkipsInSilence pins these cases. TestGapsThatOnlyDoubtCauses, TestAnUnfinishedFileThatHasGoneIsAGap and
// TestAnEmptyLogThatIsCopiedWhileItIsOpenedGetsAWarning pin the causes of gaps.

func (h *history) isMatched(path string) bool {
	isMatched, _ := filepath.Match(h.pattern, path)
	return isMatched
}

// loggerOf returns the logger with the longest name that fits a partition.
func (h *history) loggerOf(partition string) *logger {
	for _, l := range slices.Backward(h.loggers) {
		if rest, ok := strings.CutPrefix(partition, strings.TrimSuffix(filepath.Base(l.live), ".log")); ok && !strings.ContainsAny(rest[:1], digits) {
			return l
		}
	}

	return h.loggers[0]
}

// noteClaim makes the live file due, and all later ones.
func (h *history) noteClaim(p *simulatedPartition) {
	l := h.loggerOf(p.ID)
	if p.record.Source == "" || l.isClaimed || p.ID != filepath.Base(l.live) && !strings.HasPrefix(p.ID, "pod_") {
		return
	}

	l.isClaimed = true
	if l.newest().isSeen = l.newest().path == l.live; len(l.steps) > 0 {
		h.noteEarlyRotation(l)
	}
}

func (h *history) isUnread(file *writtenFile) bool {
	return slices.ContainsFunc(file.lines, func(line string) bool { return h.arrived[line] == 0 })
}

func (h *history) hasBegun(file *writtenFile) bool {
	return len(file.lines) > 0 && h.arrived[file.lines[0]] > 0
}

// positionFile returns the newest file of which a line has arrived, or else the one that was claimed.
func (h *history) positionFile(l *logger) (position *writtenFile) {
	for _, file := range l.files {
		if h.hasBegun(file) && (file.isSeen || !l.isInfix) || position == nil && file.isSeen {
			position = file
		}
	}

	return position
}

func (h *history) mayDelete(l *logger, file *writtenFile) bool {
	return !l.isClaimed || file != h.positionFile(l) && (!h.isUnread(file) || !file.isSeen && !h.isMatched(file.path))
}

func (h *history) noteDeletion(l *logger, file *writtenFile) {
	switch {
	case !h.wasListed, l.isClaimed && !file.isSeen && !h.isMatched(file.path) && file != h.positionFile(l):
	case h.isUnread(file), !file.isSeen && len(file.lines) == 0, !l.isClaimed:
		h.causes[l] = "a file was deleted before it was read"
	case file == h.positionFile(l) && file != l.newest():
		h.causes[l] = "the file of the position was deleted, and later ones were rotated"
	}
}

func (h *history) noteNewFile(l *logger) {
	if main := h.loggers[0]; l != main && (!main.isClaimed || h.positionFile(main) == nil || !h.hasBegun(h.positionFile(main))) && !h.isMatched(l.live) {
		h.causes[main] = "the log was claimed empty, so a new file beside it may be its copy"
	}
}

func (h *history) noteRotation(l *logger) {
	h.noteNewFile(l)
	position := h.positionFile(l)
	switch {
	case position != nil && position.path == "":
		h.causes[l] = "the log was rotated after the file of the position was deleted"
	case position != nil && !h.hasBegun(position) && l.isInfix && (l.packing.isOn || l.copies):
		h.causes[l] = "the log was claimed empty, so nothing identifies a copy of it"
	}

	h.noteEarlyRotation(l)
}

func (h *history) noteStep(l *logger) {
	if h.wasListed && !l.isClaimed {
		h.causes[l] = "the log may be missing at its first claim"
	}
}

func (h *history) noteEarlyRotation(l *logger) {
	isEarly := len(l.steps) > 0 || slices.ContainsFunc(l.files, func(file *writtenFile) bool { return !file.isSeen && !h.hasBegun(file) })
	if h.wasListed && isEarly && (l.label == nil || l.packing.isOn || l.copies) && (l.isInfix || !l.isClaimed) && strings.Contains(h.pattern, "*") {
		h.causes[l] = "files were renamed before their first run"
	}
}

func (h *history) judge() {
	gaps, written := h.reported, map[string]bool{}
	for _, p := range h.partitions {
		if p.err != nil {
			gaps[h.loggerOf(p.ID)] = p.err
		}

		for _, warning := range p.warnings {
			if strings.Contains(warning, "it is not read") {
				gaps[h.loggerOf(p.ID)] = errors.New(warning)
			}
		}
	}

	for _, l := range h.loggers {
		if gaps[l] != nil && h.causes[l] == "" {
			h.Errorf("a gap without a cause: %v", gaps[l])
		}

		for _, file := range l.files {
			for _, line := range file.lines {
				written[line] = true
			}

			// TestANewRouteOnAnEmptyLogReadsWhatIsRotatedLater pins that older files outside of the pattern aren't read.
			if isDue := file.path != "" && (file.isSeen || h.isMatched(file.path)); isDue && h.isUnread(file) && gaps[l] == nil {
				h.Errorf("lines of %s have not arrived, and no gap is reported", filepath.Base(file.path))
			}
		}
	}

	for line := range h.arrived {
		if !written[line] {
			h.Errorf("%.40q has arrived, but was never written", line)
		}
	}
}
