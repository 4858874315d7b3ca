package filesource

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// scheme says how a logger rotates its file.
type scheme struct {
	name string
	// label returns what is added to the name of the file with a number, which counts from 0. If it is nil,
	// files have an index that is shifted.
	label       func(n int) string
	indexMark   string // comes before the index
	countsUp    bool   // the newest file has the highest index
	isInfix     bool   // the label comes before the extension
	copies      bool   // the file is copied and emptied
	leavesHoles bool   // the program doesn't append, so it continues at its offset in the emptied file
	writesLate  bool   // the program writes to the renamed file for a while
	packing     packing
}

// packing says when and how a logger compresses.
type packing struct {
	isOn, isDelayed bool
	keepsTime       bool
	fromLive        bool // without renaming the live file
	fromTemporary   bool // the live file is renamed to a .tmp file
	toTemporary     bool // the compressed file is a .tmp file until it is complete
}

func day(n int) string { return fmt.Sprintf("2027-%02d-%02d", 1+n/28, 1+n%28) }

var schemes = func() (all []scheme) {
	labelOf := func(format string, args func(n int) []any) func(int) string {
		return func(n int) string { return fmt.Sprintf(format, args(n)...) }
	}
	daily := func(n int) string { return "." + day(n) }
	dayAndIndex := func(n int) []any { return []any{day(n / 12), n % 12} }
	dateext := func(n int) string { return "-" + strings.ReplaceAll(day(n), "-", "") }
	add := func(s scheme, packings ...packing) {
		all = append(all, s)
		for _, s.packing = range packings {
			s.packing.isOn = true
			all = append(all, s)
		}
	}

	add(scheme{name: "Logback by time", label: daily, isInfix: true}, packing{fromTemporary: true})
	add(scheme{name: "Logback by size and time", label: labelOf(".%s.%d", dayAndIndex), isInfix: true}, packing{fromTemporary: true})
	add(scheme{name: "Logback in Spring Boot", label: labelOf(".%s.%d", dayAndIndex)}, packing{fromTemporary: true})
	add(scheme{name: "Logback with a fixed window", indexMark: ".", isInfix: true}, packing{fromLive: true})
	add(scheme{name: "Log4j2", indexMark: "-", countsUp: true, isInfix: true}, packing{})
	add(scheme{name: "Log4j2 with a date", indexMark: "-2027-01-01-", countsUp: true, isInfix: true}, packing{})
	add(scheme{name: "Log4j2 with fileIndex=min", indexMark: "-2027-01-01-", isInfix: true}, packing{})
	add(scheme{name: "lumberjack", label: func(n int) string { return fmt.Sprintf("-2027-01-01T10-00-%02d.%03d", n/3, n%3*7) }, isInfix: true},
		packing{}, packing{isDelayed: true})
	add(scheme{name: "Python by size", indexMark: "."})
	add(scheme{name: "Python by time", label: func(n int) string { return daily(n) + "_10-00" }})
	add(scheme{name: "kubelet", label: func(n int) string { return fmt.Sprintf(".20270101-10%04d", n) }, writesLate: true},
		packing{isDelayed: true, toTemporary: true})
	for _, copies := range []bool{false, true} {
		for _, isInfix := range []bool{false, true} {
			s := scheme{name: "logrotate", indexMark: ".", isInfix: isInfix, copies: copies, writesLate: !copies}
			add(s, packing{keepsTime: true}, packing{keepsTime: true, isDelayed: true})
			s.label = dateext
			add(s, packing{keepsTime: true}, packing{keepsTime: true, isDelayed: true})
		}
	}

	return all
}()

// writtenFile is what a logger has written between two rotations.
type writtenFile struct {
	path   string // "" once it is deleted
	lines  []string
	label  string
	isSeen bool // it was the live file at or after the first claim
}

// logger writes a log, and rotates it in single steps.
type logger struct {
	*history
	scheme
	live    string
	keeps   int
	out     *os.File
	rest    string         // of a line that is half written
	files   []*writtenFile // all, oldest first
	rotated []*writtenFile // those that are kept
	steps   []func()       // the rest of a rotation

	isClaimed bool
}

func (l *logger) newest() *writtenFile { return l.files[len(l.files)-1] }

func (l *logger) beginFile() {
	l.files = append(l.files, &writtenFile{path: l.live, isSeen: l.isClaimed})
}

func (l *logger) open() {
	l.closeFile()
	mode := os.O_CREATE | os.O_APPEND | os.O_WRONLY
	if l.leavesHoles {
		mode &^= os.O_APPEND
	}

	var err error
	l.out, err = os.OpenFile(l.live, mode, 0o644)
	must(l, err)
}

func (l *logger) closeFile() {
	if l.out != nil {
		must(l, l.out.Close())
		l.out = nil
	}
}

// write finishes the line that is half written, and adds more. Some are long, so that files outgrow their identity.
func (l *logger) write(lines int, endsInHalf bool) {
	if l.out == nil {
		l.open()
	}

	text, file := l.rest, l.newest()
	for range lines {
		line := fmt.Sprintf("%s %d.%d %s", filepath.Base(l.live), len(l.files), len(file.lines), strings.Repeat("x", l.random.IntN(8)/7*2500))
		file.lines, text = append(file.lines, line), text+line+"\n"
	}

	if l.rest = ""; endsInHalf && lines > 0 {
		text, l.rest = text[:len(text)-2], text[len(text)-2:]
	}

	l.note("%s: write %d lines to file %d, half: %v", filepath.Base(l.live), lines, len(l.files), endsInHalf)
	_, err := l.out.WriteString(text)
	must(l, err)
}

func (l *logger) pathOf(label string) string {
	if ext := filepath.Ext(l.live); l.isInfix {
		return strings.TrimSuffix(l.live, ext) + label + ext
	}

	return l.live + label
}

func (l *logger) then(step func()) { l.steps = append(l.steps, step) }

func (l *logger) move(file *writtenFile, to string) {
	l.note("rename %s to %s", filepath.Base(file.path), filepath.Base(to))
	must(l, os.Rename(file.path, to))
	file.path = to
}

func (l *logger) remove(file *writtenFile) {
	l.note("delete %s", filepath.Base(file.path))
	must(l, os.Remove(file.path))
	l.noteDeletion(l, file)
	file.path = ""
}

// planRotation adds the steps of a rotation.
func (l *logger) planRotation() {
	if l.rest != "" || l.out == nil {
		l.write(1, false)
	}

	l.noteRotation(l)
	file := l.newest()
	if len(l.rotated) == l.keeps {
		oldest := l.rotated[0]
		l.then(func() { l.remove(oldest) })
		l.rotated = l.rotated[1:]
	}

	if l.packing.isDelayed && len(l.rotated) > 0 {
		l.planPacking(l.rotated[len(l.rotated)-1])
	}

	l.rotated = append(l.rotated, file)
	l.planLabels()
	switch {
	case l.copies:
		l.planCopy(file, func() string { return l.pathOf(file.label) }, slices.Clone)
		l.then(func() {
			l.note("empty %s", filepath.Base(l.live))
			must(l, l.out.Truncate(0))
			file.path = l.pathOf(file.label)
			l.beginFile()
		})
	case l.packing.fromLive:
		l.planPacking(file)
		l.then(func() { l.closeFile(); l.beginFile() })
	default:
		l.planRenaming(file)
	}

	if l.packing.isOn && !l.packing.isDelayed && !l.packing.fromLive {
		l.then(func() { l.write(l.random.IntN(3), false) })
		l.planPacking(file)
	}
}

// planLabels labels the newest file, and shifts the others.
func (l *logger) planLabels() {
	if l.label != nil {
		l.newest().label = l.label(len(l.files) - 1)
		return
	}

	for i, file := range l.rotated {
		index := len(l.rotated) - i
		if l.countsUp {
			index = i + 1
		}

		if label := fmt.Sprint(l.indexMark, index); file == l.newest() {
			file.label = label
		} else if label != file.label {
			l.then(func() {
				l.move(file, l.pathOf(label)+strings.TrimPrefix(file.path, l.pathOf(file.label)))
				file.label = label
			})
		}
	}
}

func (l *logger) planRenaming(file *writtenFile) {
	l.then(func() {
		to := l.pathOf(file.label)
		if l.packing.fromTemporary {
			to += "8231977451203.tmp"
		}

		l.move(file, to)
	})
	if l.writesLate {
		l.then(func() { must(l, os.WriteFile(l.live, nil, 0o644)) })
		l.then(func() { l.write(l.random.IntN(3), false) })
	}

	l.then(func() {
		l.closeFile()
		if l.beginFile(); l.writesLate || l.random.IntN(3) > 0 {
			l.open()
		}
	})
}

// planCopy copies a file in three steps.
func (l *logger) planCopy(file *writtenFile, target func() string, convert func([]byte) []byte) {
	var data []byte
	for step := range 3 {
		l.then(func() {
			if step == 0 {
				plain, err := os.ReadFile(file.path)
				must(l, err)
				data = convert(plain)
			}

			l.note("write %d/2 of %s", step, filepath.Base(target()))
			out, err := os.OpenFile(target(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
			must(l, err)
			_, err = out.Write(data[max(step-1, 0)*len(data)/2 : step*len(data)/2])
			must(l, err)
			must(l, out.Close())
		})
	}
}

var compressors = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

func gzipped(plain []byte) []byte {
	var packed bytes.Buffer
	writer := compressors.Get().(*gzip.Writer)
	defer compressors.Put(writer)
	writer.Reset(&packed)
	_, _ = writer.Write(plain)
	_ = writer.Close()
	return packed.Bytes()
}

func (l *logger) planPacking(file *writtenFile) {
	target := func() string { return l.pathOf(file.label) + ".gz" }
	if l.packing.toTemporary {
		temporary := func() string { return l.pathOf(file.label) + ".tmp" }
		l.planCopy(file, temporary, gzipped)
		l.then(func() { must(l, os.Rename(temporary(), target())) })
	} else {
		l.planCopy(file, target, gzipped)
	}

	l.then(func() {
		if info, err := os.Stat(file.path); err == nil && l.packing.keepsTime {
			must(l, os.Chtimes(target(), info.ModTime(), info.ModTime()))
		}

		l.note("delete %s after its compression", filepath.Base(file.path))
		must(l, os.Remove(file.path))
		file.path = target()
	})
}

// act does the next step of a rotation, or else something new. A logger without a scheme writes a data file.
func (l *logger) act() {
	switch choice := l.random.IntN(20); {
	case len(l.steps) > 0:
		step := l.steps[0]
		l.steps = l.steps[1:]
		l.noteStep(l)
		step()
	case choice < 7 && l.name != "" && (!l.isGentle || len(l.rotated) < l.keeps || l.mayDelete(l, l.rotated[0])):
		l.planRotation()
	case choice > 15 && l.name == "" || choice == 19 && l.random.IntN(4) == 0:
		l.dropFile()
	default:
		l.write(1+l.random.IntN(5), l.random.IntN(5) == 0)
	}

	l.awaitTick()
}

// dropFile deletes the live file, or moves it out of the folder. Its name returns with the next line.
func (l *logger) dropFile() {
	if l.out == nil || l.isGentle && (l.isUnread(l.newest()) || l.name != "") {
		return
	}

	l.write(0, false)
	l.closeFile()
	if l.random.IntN(3) == 0 {
		must(l, os.Link(l.live, filepath.Join(l.dir, fmt.Sprint(filepath.Base(l.live), len(l.files)))))
	}

	l.remove(l.newest())
	l.noteNewFile(l)
	l.beginFile()
}

func (l *logger) finish() {
	for len(l.steps) > 0 {
		l.act()
	}

	// A log that has retired finds its rotated files when its name returns, as TestARetiredLogNoticesARotatedFileWhenItsNameReturns pins.
	if l.out == nil {
		l.write(1, false)
	}

	l.write(0, false)
}
