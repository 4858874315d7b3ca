package steppath

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
)

// MetaPeers is the metadata of a dead letter that has the Peers of the script that refused it.
const MetaPeers = "mqb.dlq.peers"

// Peers has the names of the scripts in one part of a route, in running order.
type Peers []string

// SplitEntry turns "input:script#2" into "input:script" and the index 1.
func SplitEntry(entry string) (first string, index int) {
	first, number, _ := strings.CutLast(entry, "#")
	if n, err := strconv.Atoi(number); err == nil && n > 1 && strings.Contains(first, ":") {
		return first, n - 1
	}

	return entry, 0
}

// JoinEntry is the reverse of SplitEntry.
func JoinEntry(first string, index int) string {
	if index == 0 {
		return first
	}

	return first + "#" + strconv.Itoa(index+1)
}

// Encode returns the value of MetaPeers, or "" if there are no scripts.
func (p Peers) Encode() string {
	if len(p) == 0 {
		return ""
	}

	encoded, _ := json.Marshal(p) // strings can't fail

	return string(encoded)
}

// Follow returns today's entry of the script that has refused a letter, whose MetaPeers is stored. It returns entry
// and false if that script can't be told from the others, or if another one has moved past it.
func (p Peers) Follow(entry, stored string) (current string, isKnown bool) {
	if stored == "" {
		return entry, true
	}

	var old Peers
	first, index := SplitEntry(entry)
	if json.Unmarshal([]byte(stored), &old) != nil || index >= len(old) {
		return entry, false
	}

	if name := old[index]; !old.hasOnce(name) || !p.hasOnce(name) { // its name may have changed with its code
		return entry, len(p) == len(old) && slices.Equal(p[:index], old[:index]) && slices.Equal(p[index+1:], old[index+1:])
	}

	at := slices.Index(p, old[index])
	for i, other := range old {
		if p.hasOnce(other) && (i < index) != (slices.Index(p, other) < at) {
			return entry, false
		}
	}

	return JoinEntry(first, at), true
}

func (p Peers) hasOnce(name string) bool {
	at := slices.Index(p, name)
	return at >= 0 && !slices.Contains(p[at+1:], name)
}
