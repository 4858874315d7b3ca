package binlog

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"
)

// GTID names a transaction.
type GTID struct {
	server [16]byte // MySQL
	domain uint32   // MariaDB
	origin uint32   // MariaDB: the server_id
	number uint64
}

func (g GTID) String() string {
	if g.isMariaDB() {
		return fmt.Sprintf("%d-%d-%d", g.domain, g.origin, g.number)
	}

	text := appendAliased(make([]byte, 0, 64), "uuid", g.server[:])
	return string(strconv.AppendUint(append(text, ':'), g.number, 10))
}

// History is a set of transactions. MySQL lists all of them. MariaDB names the last one of each
// domain, in which they have an order.
type History struct {
	mysql   *gomysql.MysqlGTIDSet // nil for MariaDB
	domains map[uint32]GTID
}

// untagged is the only tag in a History, since a GTID has no place for another.
var untagged gomysql.Tag

// ParseHistory reads a GTID set of MySQL, or a GTID position of MariaDB.
func ParseHistory(text string, isMariaDB bool) (h History, err error) {
	text = strings.ReplaceAll(text, "\n", "")
	if !isMariaDB {
		set, err := gomysql.ParseMysqlGTIDSet(text)
		if err != nil {
			return h, fmt.Errorf("the GTID set %q: %w", text, err)
		}

		h.mysql = set.(*gomysql.MysqlGTIDSet)
		for _, byTag := range *h.mysql {
			if _, isPlain := byTag[untagged]; !isPlain || len(byTag) > 1 {
				return History{}, fmt.Errorf("the GTID set %q: GTIDs with a tag are not supported", text)
			}
		}

		return h, nil
	}

	h.domains = map[uint32]GTID{}
	for part := range strings.SplitSeq(text, ",") {
		parsed, err := gomysql.ParseMariadbGTID(strings.TrimSpace(part))
		if err != nil {
			return h, fmt.Errorf("the GTID position %q: %w", text, err)
		}

		if part != "" {
			h.domains[parsed.DomainID] = GTID{domain: parsed.DomainID, origin: parsed.ServerID, number: parsed.SequenceNumber}
		}
	}

	return h, nil
}

func (h History) String() string {
	if h.mysql != nil {
		return h.mysql.String()
	}

	var parts []string
	for _, domain := range slices.Sorted(maps.Keys(h.domains)) {
		parts = append(parts, h.domains[domain].String())
	}

	return strings.Join(parts, ",")
}

// Clone returns a copy that Add doesn't change.
func (h History) Clone() History {
	if h.mysql != nil {
		return History{mysql: h.mysql.Clone().(*gomysql.MysqlGTIDSet)}
	}

	return History{domains: maps.Clone(h.domains)}
}

// Add adds a transaction.
func (h History) Add(g GTID) {
	if h.mysql != nil {
		h.mysql.AddGTID(g.server, int64(g.number))
		return
	}

	h.domains[g.domain] = g
}

// Has reports whether a transaction is in the set.
func (h History) Has(g GTID) bool {
	if h.mysql == nil {
		return h.domains[g.domain].number >= g.number
	}

	return slices.ContainsFunc((*h.mysql)[g.server][untagged], func(interval gomysql.Interval) bool {
		return interval.Start <= int64(g.number) && int64(g.number) < interval.Stop
	})
}

// Contains reports whether all transactions of another history are in this one.
func (h History) Contains(other History) bool {
	if h.mysql != nil {
		return h.mysql.Contain(other.mysql)
	}

	for domain, last := range other.domains {
		if h.domains[domain].number < last.number {
			return false
		}
	}

	return true
}

// Count returns the number of transactions. In MariaDB, an administrator can leave out numbers.
func (h History) Count() (n int64) {
	if h.mysql == nil {
		for _, last := range h.domains {
			n += int64(last.number)
		}

		return n
	}

	for _, byTag := range *h.mysql {
		for _, interval := range byTag[untagged] {
			n += interval.Stop - interval.Start
		}
	}

	return n
}

// hasOrigin reports whether a MariaDB server knows a transaction. state is its
// gtid_binlog_state, which has the last number of each server in each domain.
func hasOrigin(state string, g GTID) bool {
	for part := range strings.SplitSeq(state, ",") {
		if number, ok := strings.CutPrefix(strings.TrimSpace(part), fmt.Sprintf("%d-%d-", g.domain, g.origin)); ok {
			last, err := strconv.ParseUint(number, 10, 64)
			return err == nil && last >= g.number
		}
	}

	return false
}

// IsMariaDB reports whether the history is one of MariaDB.
func (h History) IsMariaDB() bool { return h.mysql == nil }

// Set returns a copy in the form of go-mysql.
func (h History) Set() (gomysql.GTIDSet, error) {
	if h.mysql == nil {
		return gomysql.ParseMariadbGTIDSet(h.String())
	}

	return h.mysql.Clone(), nil
}

// FindUnknown returns a transaction that a MariaDB server with this gtid_binlog_state has never had.
func (h History) FindUnknown(state string) (unknown GTID, found bool) {
	for _, last := range h.domains {
		if !hasOrigin(state, last) {
			return last, true
		}
	}

	return GTID{}, false
}

// Begin is the start of a transaction.
type Begin struct {
	GTID GTID
	// IsBlock means that it ends with a COMMIT, not with its first statement. MySQL tells that later, with
	// BEGIN or XA START.
	IsBlock, IsXA bool
}

// BeginOfMySQL reads the first event of a transaction of MySQL.
func BeginOfMySQL(sent *replication.GTIDEvent) Begin {
	return Begin{GTID: GTID{server: [16]byte(sent.SID), number: uint64(sent.GNO)}}
}

// BeginOfMariaDB reads the first event of a transaction of MariaDB.
func BeginOfMariaDB(sent *replication.MariadbGTIDEvent) Begin {
	const preparedXA = 64 // the library has no name for this flag
	return Begin{
		GTID:    GTID{domain: sent.GTID.DomainID, origin: sent.GTID.ServerID, number: sent.GTID.SequenceNumber},
		IsBlock: !sent.IsStandalone(), IsXA: sent.Flags&preparedXA != 0,
	}
}
