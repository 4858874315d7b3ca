package file

import (
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors"
)

// upload is a delivery of another user, who keeps it open and never pauses for 10 s.
// TestRowsThatADropFolderLosesInSilence pins a longer pause.
type upload struct {
	*delivery
	file    *os.File
	wroteAt time.Time
	rest    string // of the row that it has begun
}

// keepUploading makes an upload of the last delivery.
func (h *dropHistory) keepUploading() {
	h.note("its upload continues")
	file, err := os.OpenFile(h.name, os.O_WRONLY|os.O_APPEND, 0)
	must(h, err)

	h.uploads = append(h.uploads, &upload{delivery: h.last(), file: file})
	h.writeUpload(h.uploads[len(h.uploads)-1], "")
}

func (h *dropHistory) isUploading() bool {
	return slices.ContainsFunc(h.uploads, func(u *upload) bool { return u.delivery == h.last() })
}

func (h *dropHistory) writeUpload(u *upload, text string) {
	_, err := u.file.WriteString(text)
	must(h, err)
	u.content, u.wroteAt = u.content+text, h.now

	// The clock of the history stands still, so the file must not age in real time.
	later := unix.NsecToTimeval(time.Now().Add(time.Hour).UnixNano())
	must(h, unix.Futimes(int(u.file.Fd()), []unix.Timeval{later, later}))
}

// hasName reports whether the file of an upload is still at its name.
func (h *dropHistory) hasName(u *upload) bool {
	name := h.name
	if !h.isMounted {
		name = h.dir + ".real" + h.name[len(h.dir):]
	}

	own, err := u.file.Stat()
	must(h, err)
	there, _ := os.Stat(name)

	return os.SameFile(own, there)
}

// continueUpload writes a row or a part of one, or ends the upload.
func (h *dropHistory) continueUpload(u *upload) {
	text := u.rest
	switch {
	case text != "":
		u.rest = ""
	case h.oneIn(4):
		h.note("the upload of %q ends", u.values)
		must(h, u.file.Close())
		h.uploads = slices.DeleteFunc(h.uploads, func(other *upload) bool { return other == u })

		return
	default:
		value := h.newValue()
		if u.values, text = append(u.values, value), value+"\n"; h.oneIn(3) {
			text, u.rest = text[:1], text[1:]
		}

		if !h.hasName(u) {
			u.late++
		}
	}

	h.note("%q is uploaded after %q", text, u.content)
	h.writeUpload(u, text)
}

func (h *dropHistory) pauseUploads() {
	pause := time.Duration(1+h.random.IntN(9)) * time.Second
	for _, u := range slices.Clone(h.uploads) {
		if h.now.Add(pause).Sub(u.wroteAt) >= 10*time.Second {
			h.continueUpload(u)
		}
	}

	h.note("%s pass", pause)
	h.pass(pause)
}

// deliverRow sends a file that has a record.
func (h *dropHistory) deliverRow() {
	value := h.newValue()
	h.deliveries = append(h.deliveries, &delivery{content: h.content(value), values: []string{value}, first: 1})
	h.awaitTick()
	write(h, h.name, h.last().content)
}

// restartRun ends the run as a failure of its output does. The next one is on the same node.
func (h *dropHistory) restartRun() {
	if h.owner != nil {
		h.note("the run ends")
		h.owner.close()
		h.owner = nil
	}
}

// loseNode drops what the node of the owner holds.
func (h *dropHistory) loseNode() {
	h.replaceCarryover()
	h.exposeUploads(false)
}

func (h *dropHistory) replaceCarryover() {
	must(h, h.carryover.Close())
	h.carryover = &connectors.Carryover{}
}

// exposeUploads notes that what is written to taken files can't be loaded any more. Nothing else may lose it.
// TestRowsThatADropFolderLosesInSilence and TestRestOfATakenFileOutlivesARunButNotItsNode pin that loss.
func (h *dropHistory) exposeUploads(isAnyTaken bool) {
	for _, u := range h.uploads {
		u.isExposed = u.isExposed || isAnyTaken || !h.hasName(u)
	}

	for _, file := range h.deliveries {
		for _, value := range file.values[len(file.values)-file.late:] {
			if !slices.ContainsFunc(h.loaded, func(row droppedRow) bool { return row.value == value }) {
				file.isExposed, h.hasCause = true, true
			}
		}
	}
}
