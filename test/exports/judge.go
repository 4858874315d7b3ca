package exports

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// Rule names a way in which a reader may take a new file for an old one, and silently skip its first rows.
// The tests that pin each rule are in connectors/file/internal/filesource.
type Rule string

const (
	// SameHead is a file under the old name, with the old inode and the same first 4 KiB.
	// See TestLinesThatALogSkipsInSilence.
	SameHead Rule = "same name, inode and first 4 KiB"
	// SameText is a file with a rotated name and all text that was loaded from a file that has gone.
	// See TestOnlyProvenTextOfAnotherFileIsSkipped.
	SameText Rule = "a rotated name with the whole text"
	// ShortCopy is a file with a rotated name and the first 4 KiB of a longer one that was overwritten in place, as by copytruncate.
	// See TestLinesThatALogSkipsInSilence.
	ShortCopy Rule = "a shorter file with a rotated name, beside an emptied one"
	// Packed is a file such as a-1.csv.gz that begins with the loaded text of a-1.csv.
	// See TestDeletingTheArchiveOfAFinishedExportIsNoGap.
	Packed Rule = "the compressed form of a loaded file"
	// LiveCopy is a file with a rotated name whose whole text begins the log, after that seemed to be copied and emptied. It
	// waits for the next truncation, and the log loads its rows.
	// See TestAnExportThatBeginsATruncatedLogIsLeftToIt.
	LiveCopy Rule = "a copy of a log that was overwritten before"
	// Stray is a file for which the reader reports a gap, and which a release loads only because it takes one name for another, or has done so before an upgrade.
	// See TestAnOldPositionIsNotProvenByAWideHeader.
	Stray Rule = "a gap where a release loads the rows under another name"
	// NoChecksum is a file with a rotated name and the first 4 KiB of a file that has gone, after an older release has read that.
	// See TestLinesThatALogSkipsInSilence.
	NoChecksum Rule = "a rotated name with the first 4 KiB, after an older release"
)

// Judge compares what one reader has loaded with what was written. It knows nothing of positions.
// Each file owes each of its rows once, also if another file has the same row.
type Judge struct {
	// IsOldRelease says that the rows come from a release whose positions have no checksums.
	IsOldRelease bool

	folder    *Folder
	arrived   map[string]int  // by payload
	strays    map[string]int  // of these, those under a name whose files didn't have them
	misled    map[string]bool // the families in which a release has left a position in a wrong file
	strayGaps map[*file]bool  // where Missing has applied Stray
	accounts  map[string]*account
	admitted  map[*file]admission
	hasGap    map[*file]bool
	continued map[string]bool // the families in which a file may have continued another, and which now look like a log
	problems  []string
}

// account is what has happened under one name.
type account struct {
	fileName
	hasCause     bool // for a gap or a warning
	reports      int  // gaps and warnings
	arrived      map[string]int
	ends         map[*file]int // of the last row that has arrived from each file
	isOldRelease bool          // it has loaded the last row
}

// admission lets a reader skip the rows of a file that begin before an offset.
type admission struct {
	rule Rule
	end  int
}

func (a admission) covers(file *file, r row) bool { return file.ends[r.payload]-len(r.line) < a.end }

// NewJudge returns the judge of one more reader. Call it before the first step.
func (f *Folder) NewJudge() *Judge {
	j := &Judge{folder: f, arrived: map[string]int{}, strays: map[string]int{}, misled: map[string]bool{},
		strayGaps: map[*file]bool{}, accounts: map[string]*account{}, admitted: map[*file]admission{},
		hasGap: map[*file]bool{}, continued: map[string]bool{}}
	for _, name := range f.names {
		j.accounts[name.name] = &account{fileName: name, arrived: map[string]int{}, ends: map[*file]int{}}
	}

	f.judges = append(f.judges, j)
	return j
}

func (j *Judge) account(name string) *account {
	if j.accounts[name] == nil {
		j.folder.t.Fatalf("%s is read, but was never written", name)
	}

	return j.accounts[name]
}

// Load notes a row that was committed for a name. Zero bytes before a row don't count.
func (j *Judge) Load(name, payload string) {
	payload = strings.TrimLeft(payload, "\x00")
	account := j.account(name)
	j.arrived[payload]++
	if !slices.ContainsFunc(j.folder.files, func(f *file) bool { return f.name == name && f.ends[payload] > 0 }) {
		j.strays[payload]++
		j.misled[account.family] = j.misled[account.family] || j.IsOldRelease
	}

	account.arrived[payload]++
	account.isOldRelease = j.IsOldRelease
	for _, file := range j.folder.files {
		if end, hasRow := file.ends[payload]; hasRow && j.mayRead(account, file.fileName) {
			account.ends[file] = max(account.ends[file], end)
		}
	}

	j.applyRulesTo(account)
}

// Gap notes a gap, which excuses the loss of the file that has the name now.
func (j *Judge) Gap(name, text string) {
	j.report("gap", name, text)
	for _, file := range j.folder.files {
		if !file.isGone && j.mayRead(j.account(name), file.fileName) {
			j.hasGap[file] = true
		}
	}
}

// Warning notes a warning, which excuses that the rows of a name arrive once more.
func (j *Judge) Warning(name, text string) { j.report("warning", name, text) }

func (j *Judge) report(kind, name, text string) {
	reporter := j.account(name)
	reporter.reports++
	for _, other := range j.accounts {
		if other.hasCause && j.mayRead(reporter, other.fileName) {
			return
		}
	}

	// To a log, the file of its position has gone after a rotation. TestGapsThatOnlyDoubtCauses pins this gap and the next.
	if j.continued[reporter.family] && !reporter.isNumbered && strings.Contains(text, "was written to after the position") {
		return
	}

	// A numbered file that has gone may have been shifted to this name.
	for _, other := range j.accounts {
		if other.hasCause && other.isNumbered && other.family == reporter.family && strings.Contains(text, "was renamed by a rotation") {
			return
		}
	}

	// If a file has the text of another partition's, it may be unclear where its own rows begin.
	isContested := func(f *file) bool { return f.fileName == reporter.fileName && j.admitted[f].end > 0 }
	if kind == "gap" && slices.ContainsFunc(j.folder.files, isContested) {
		return
	}

	// Nothing tells a new file that nobody reads from the copy of a log that was filled and emptied again.
	// TestAnEmptyLogThatIsCopiedWhileItIsOpenedGetsAWarning pins the warning.
	wasEmpty := func(f *file) bool { return f.fileName == reporter.fileName && f.wasEmpty }
	isUnread := func(f *file) bool {
		return f.family == reporter.family && f.isNumbered && !j.isMatched(f) && strings.Contains(text, f.name+" may be a rotated copy")
	}

	if slices.ContainsFunc(j.folder.files, wasEmpty) && slices.ContainsFunc(j.folder.files, isUnread) {
		return
	}

	j.problems = append(j.problems, j.describe(kind+" without a cause", reporter.fileName, text))
}

// mayRead reports whether the reader of an account may have got to the file of a name.
func (j *Judge) mayRead(reader *account, name fileName) bool {
	return name == reader.fileName || name.family == reader.family && name.isNumbered && j.continued[name.family]
}

func (j *Judge) applyRules() {
	for _, account := range j.accounts {
		j.applyRulesTo(account)
	}
}

// applyRulesTo looks for files that a reader may take for one whose rows it has loaded.
func (j *Judge) applyRulesTo(account *account) {
	for i, old := range j.folder.files {
		end, hasRow := account.ends[old]
		if !hasRow {
			continue
		}

		for _, next := range j.folder.files {
			mayBeShifted := j.continued[old.family] && next.family == old.family && next != old && next.isPacked()
			if (next.name == old.name+".gz" || mayBeShifted) && bytes.HasPrefix(next.text, old.text[:end]) {
				j.admit(next, Packed, end)
			}

			isBeside := j.continued[old.family] && next.family == old.family && next.isNumbered && !old.isNumbered && !next.isGone
			if isBeside && old.isInPlace && !old.isGone && bytes.HasPrefix(old.text[:end], next.writtenText()) {
				j.admit(next, LiveCopy, len(next.writtenText()))
			}
		}

		if !old.isGone {
			continue
		}

		head := min(end, headBytes)
		for k, next := range j.folder.files {
			switch {
			case k == i || next.family != old.family:
			case next.name == old.name && next.name == account.name:
				if k > i && next.inode == old.inode && bytes.HasPrefix(next.stored, old.stored[:min(head, len(old.stored))]) {
					j.admit(next, SameHead, end)
				}
			case k > i && next.name == account.name && next.inode == old.inode && bytes.HasPrefix(next.text, old.text[:end]):
				j.admit(next, SameHead, end) // the position was in a file of another name
			case !next.isNumbered || next.isGone:
			case len(bytes.Trim(old.text[:end], "\x00\n")) > 0 && bytes.HasPrefix(next.text, old.text[:end]):
				j.admit(next, SameText, end)
			case j.isOverwritten(i) && len(next.writtenText()) < end && bytes.HasPrefix(next.text, old.text[:head]):
				j.admit(next, ShortCopy, end)
			case account.isOldRelease && bytes.HasPrefix(next.text, old.text[:head]):
				j.admit(next, NoChecksum, end)
			}
		}
	}
}

// isOverwritten reports whether the file with an index was overwritten in place.
func (j *Judge) isOverwritten(index int) bool {
	later := j.folder.files[index+1:]
	next := slices.IndexFunc(later, func(f *file) bool { return f.name == j.folder.files[index].name })

	return next >= 0 && later[next].isInPlace
}

func (j *Judge) admit(file *file, rule Rule, end int) {
	if end > j.admitted[file].end {
		j.admitted[file] = admission{rule, end}
	}

	if rule != SameHead {
		j.continued[file.family] = j.continued[file.family] || rule != Packed
	}
}

func (j *Judge) isMatched(file *file) bool {
	isMatched, _ := filepath.Match(filepath.Base(j.folder.Path), file.name)
	return isMatched
}

// isInDoubt reports whether a file may be an earlier one of its name after a change: it was overwritten in place, or begins alike.
func (f *Folder) isInDoubt(next *file) bool {
	return next.isInPlace || slices.ContainsFunc(f.files[:slices.Index(f.files, next)], func(old *file) bool {
		seen := old.stored[:min(old.written, headBytes)]
		if old.due > 0 && !old.isPacked() {
			seen = seen[:min(len(seen), old.ends[old.rows[old.due-1].payload])]
		}

		return old.name == next.name && len(seen) > 0 && bytes.HasPrefix(next.stored, seen)
	})
}

// debt says how often a row may and must arrive.
type debt struct {
	files    []*file // that a reader may get it from
	due      int     // those that a reader has had the time to load
	admitted int     // of these, those in which a rule lets it skip the row
	gaps     int     // of the rest, those with a gap
	demanded int     // of these, those whose gap the checks under a file's own name demand
}

func (j *Judge) debts() map[string]debt {
	debts, isStopped := map[string]debt{}, map[string]bool{}
	for _, file := range j.folder.files {
		isMatched := j.isMatched(file)
		if !isMatched && (!file.isNumbered || !j.continued[file.family]) {
			continue
		}

		// A partition that has had to stop can't follow what comes later under its name.
		isDemanded := j.folder.isInDoubt(file) || isStopped[file.name]
		isStopped[file.name] = isDemanded && j.hasGap[file]

		rows := slices.Concat(file.rows, file.rest)
		if file.isNumbered && j.continued[file.family] {
			rows = append(rows, file.pauses...) // the last line of a rotated file needs no line end
		}

		for i, row := range rows {
			d := debts[row.payload]
			d.files = append(d.files, file)
			if isMatched && i < file.due {
				d.due++
				if j.admitted[file].covers(file, row) {
					d.admitted++
				} else if j.hasGap[file] {
					if d.gaps++; isDemanded {
						d.demanded++
					}
				}
			}

			debts[row.payload] = d
		}
	}

	return debts
}

// Problems returns what the reader has done wrong so far, with one example of each kind.
func (j *Judge) Problems() []string {
	debts, problems := j.debts(), slices.Clone(j.problems[:min(len(j.problems), 1)])
	problems = append(problems, j.findRow("lost without a gap", debts, func(payload string, d debt) bool {
		return j.arrived[payload] < d.due-d.admitted-d.gaps
	})...)
	problems = append(problems, j.findRow("loaded too often", debts, func(payload string, d debt) bool {
		return j.arrived[payload] > len(d.files)
	})...)

	for payload := range j.arrived {
		if len(debts[payload].files) == 0 {
			problems = append(problems, fmt.Sprintf("never written to a file of the path: %.40q", payload))
			break
		}
	}

	for _, account := range j.accounts {
		if payload, isFound := j.findSilentRepeat(account); isFound {
			return append(problems, j.describe("repeated without a warning", account.fileName, fmt.Sprintf("%.32q", payload)))
		}
	}

	return problems
}

// findSilentRepeat returns a row that one name has delivered more often than its reports explain. A name that
// returns after a deletion needs no report.
func (j *Judge) findSilentRepeat(account *account) (payload string, isFound bool) {
	allowed := 1 + account.reports
	for _, file := range j.folder.files {
		isOwn := file.fileName == account.fileName
		if isOwn && (file.isReturned || j.admitted[file].rule == SameHead) || j.mayRead(account, file.fileName) && j.continued[file.family] {
			allowed++
		}
	}

	for payload, count := range account.arrived {
		if count > allowed {
			return payload, true
		}
	}

	return "", false
}

// Missing returns an example of the rows that another reader has loaded more often, unless a rule admits that,
// or demands a gap. A release that takes another file for the old one gets past such a gap.
func (j *Judge) Missing(other *Judge) []string {
	return j.findRow("loaded only by the other", j.debts(), func(payload string, d debt) bool {
		missing := min(other.arrived[payload], d.due) - d.admitted - d.demanded - j.arrived[payload]
		isMisled := slices.ContainsFunc(d.files, func(f *file) bool { return j.misled[f.family] })
		if missing > d.gaps-d.demanded || missing > other.strays[payload] && !isMisled {
			return true
		}

		for _, file := range d.files {
			if missing > 0 && j.hasGap[file] {
				j.strayGaps[file] = true
			}
		}

		return false
	})
}

// Doubled returns an example of the rows that have arrived more often than they were written, and than another reader has loaded them.
func (j *Judge) Doubled(other *Judge) []string {
	return j.findRow("doubled", j.debts(), func(payload string, d debt) bool {
		return j.arrived[payload] > max(other.arrived[payload], len(d.files))
	})
}

// findRow describes the last wrong row, which is the most likely to be in only one file.
func (j *Judge) findRow(kind string, debts map[string]debt, isWrong func(payload string, d debt) bool) []string {
	for _, file := range slices.Backward(j.folder.files) {
		for i, row := range slices.Backward(file.rows) {
			if d := debts[row.payload]; slices.Contains(d.files, file) && isWrong(row.payload, d) {
				return []string{j.describe(kind, file.fileName, fmt.Sprintf("row %d, %.32q, is in %d files and arrived %d times", i, row.payload, len(d.files), j.arrived[row.payload]))}
			}
		}
	}

	return nil
}

func (j *Judge) describe(kind string, name fileName, detail string) string {
	if j.continued[name.family] {
		kind += ", after a file may have continued another"
	}

	return fmt.Sprintf("%s: %s: %s", kind, name.name, detail)
}

// CountSkipped adds the files of which the reader has skipped rows by a rule.
func (j *Judge) CountSkipped(counts map[Rule]int) {
	if len(j.strayGaps) > 0 {
		counts[Stray] += len(j.strayGaps)
	}

	debts := j.debts()
	for file, admitted := range j.admitted {
		isSkipped := func(r row) bool {
			d := debts[r.payload]
			return admitted.covers(file, r) && j.arrived[r.payload] < d.due-d.gaps
		}

		if j.isMatched(file) && !j.hasGap[file] && slices.ContainsFunc(file.rows[:file.due], isSkipped) {
			counts[admitted.rule]++
		}
	}
}
