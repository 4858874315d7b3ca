package binlog

import (
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"
)

// Mark tells a transaction from another one with the same GTID. A restored server gives the GTIDs of the
// transactions that it has lost to new ones. The zero Mark stands for no transaction.
type Mark struct {
	GTID GTID
	// Micros is a Unix time that replicas keep. MySQL 8 logs that of the original commit. For other servers it is the
	// second in which the first statement began, because their replicas give the commit another time.
	Micros uint64
}

// IsZero reports whether the mark is missing or incomplete.
func (m Mark) IsZero() bool { return m.Micros == 0 }

// Observe follows the events of a log, and reports whether this one completes the mark of a transaction.
// That happens before its first row.
func (m *Mark) Observe(event *replication.BinlogEvent) bool {
	switch sent := event.Event.(type) {
	case *replication.GTIDEvent:
		*m = Mark{GTID: BeginOfMySQL(sent).GTID, Micros: sent.OriginalCommitTimestamp}
		return !m.IsZero()
	case *replication.MariadbGTIDEvent:
		*m = Mark{GTID: BeginOfMariaDB(sent).GTID}
		return false
	case *replication.QueryEvent:
		if string(sent.Query) == "BEGIN" {
			return false
		}
	case *replication.TableMapEvent, *replication.XIDEvent, *replication.TransactionPayloadEvent:
	default:
		return false
	}

	if !m.IsZero() || m.GTID.number == 0 {
		return false
	}

	m.Micros = max(1, uint64(event.Header.Timestamp)*1e6)
	return true
}

// Append appends GTID@MICROS, or nothing for the zero Mark. A UUID has no hyphens there.
func (m Mark) Append(dst []byte) []byte {
	switch {
	case m.IsZero():
		return dst
	case m.GTID.isMariaDB():
		dst = append(strconv.AppendUint(dst, uint64(m.GTID.domain), 10), '-')
		dst = append(strconv.AppendUint(dst, uint64(m.GTID.origin), 10), '-')
	default:
		dst = append(hex.AppendEncode(dst, m.GTID.server[:]), ':')
	}

	dst = append(strconv.AppendUint(dst, m.GTID.number, 10), '@')
	return strconv.AppendUint(dst, m.Micros, 10)
}

func (m Mark) String() string { return string(m.Append(nil)) }

// ParseMark is the inverse of Mark.String.
func ParseMark(text string) (m Mark, err error) {
	if text == "" {
		return m, nil
	}

	if strings.Contains(text, ":") {
		var server []byte
		_, err = fmt.Sscanf(text, "%x:%d@%d", &server, &m.GTID.number, &m.Micros)
		copy(m.GTID.server[:], server)
	} else {
		_, err = fmt.Sscanf(text, "%d-%d-%d@%d", &m.GTID.domain, &m.GTID.origin, &m.GTID.number, &m.Micros)
	}

	if err != nil || m.String() != text {
		return Mark{}, fmt.Errorf("%q is not a GTID with a time", text)
	}

	return m, nil
}

func (g GTID) isMariaDB() bool { return g.server == [16]byte{} }

// HasReached reports whether the same server made both transactions, and g is not the earlier one.
func (g GTID) HasReached(other GTID) bool {
	return g.server == other.server && g.domain == other.domain && g.origin == other.origin && g.number >= other.number
}

// Alone returns the least history that has the transaction.
func (g GTID) Alone() History {
	h, _ := ParseHistory("", g.isMariaDB())
	h.Add(g)
	return h
}

// Ends returns the last transaction of each server in MySQL, and of each domain in MariaDB.
func (h History) Ends() (ends []GTID) {
	if h.mysql == nil {
		return slices.Collect(maps.Values(h.domains))
	}

	for server, byTag := range *h.mysql {
		if intervals := byTag[untagged]; len(intervals) > 0 {
			ends = append(ends, GTID{server: server, number: uint64(intervals[len(intervals)-1].Stop - 1)})
		}
	}

	return ends
}

// Without returns a position after which a server sends one of these transactions again. In MariaDB, it may
// name a GTID that never existed.
func (h History) Without(g GTID) History {
	h = h.Clone()
	if h.mysql == nil {
		g.number--
		h.Add(g)
		return h
	}

	var rest gomysql.IntervalSlice
	for _, interval := range (*h.mysql)[g.server][untagged] {
		before := gomysql.Interval{Start: interval.Start, Stop: min(interval.Stop, int64(g.number))}
		after := gomysql.Interval{Start: max(interval.Start, int64(g.number)+1), Stop: interval.Stop}
		rest = append(rest, before, after)
	}

	if rest = slices.DeleteFunc(rest, func(interval gomysql.Interval) bool { return interval.Start >= interval.Stop }); len(rest) > 0 {
		(*h.mysql)[g.server][untagged] = rest
	} else {
		delete(*h.mysql, g.server)
	}

	return h
}
