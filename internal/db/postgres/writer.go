package postgres

import (
	"crypto/rand"
	"encoding/binary"
	"strconv"
)

// Writer names the transactions of one run, on whichever connections they are. Each of them takes an advisory lock
// with this random number, by which EndSession finds it.
type Writer int64

// writerPrefix takes the place of a process id. The first release reads such a name as a session that has ended.
const writerPrefix = "0"

// NewWriter returns a new name.
func NewWriter() Writer {
	var random [8]byte
	rand.Read(random[:])
	return Writer(binary.BigEndian.Uint64(random[:]) >> 1) // #nosec G115 -- 63 bits
}

// Session returns the name for EndSession.
func (w Writer) Session() string { return writerPrefix + ":" + strconv.FormatInt(int64(w), 10) }

// MarkSQL returns the statement that must follow BEGIN. It never waits.
func (w Writer) MarkSQL() string {
	return "SELECT pg_catalog.pg_advisory_xact_lock_shared(" + strconv.FormatInt(int64(w), 10) + ")"
}

// endWriterSQL ends the session that is within a transaction of writer $1.
const endWriterSQL = `SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory' AND objsubid = 1 AND pid <> pg_backend_pid()
	AND classid::bigint = $1::text::bigint >> 32 AND objid::bigint = $1::text::bigint & 4294967295`
