package mqtt

import (
	"net"
	"sync/atomic"
	"time"
)

const (
	// manyAnswers is how many answers must be due before a read pauses. The broker then has enough
	// to do during gatherTime.
	manyAnswers = maxUnanswered / 4
	gatherTime  = 500 * time.Microsecond
	// answerBytes is the size of the shortest answer.
	answerBytes = 4
)

// gatheringConn pauses before a read if answers trickle in and many more are due. Mosquitto sends each
// answer by itself. Waking up for each one takes three times the CPU time, and slows down the broker.
type gatheringConn struct {
	net.Conn
	due      *atomic.Int64 // published messages without an answer
	lastRead int           // in bytes
}

// Read implements net.Conn.
func (c *gatheringConn) Read(b []byte) (n int, err error) {
	if c.lastRead < manyAnswers*answerBytes && c.due.Load() > manyAnswers {
		time.Sleep(gatherTime)
	}

	c.lastRead, err = c.Conn.Read(b)
	return c.lastRead, err
}
