package capture

import (
	"strconv"

	"github.com/jackc/pglogrepl"
)

// LSN is a place in the log.
type LSN = pglogrepl.LSN

// ParseLSN reads a text such as "16/B374D848".
func ParseLSN(text string) (LSN, error) { return pglogrepl.ParseLSN(text) }

// AppendLSN appends the text of an LSN. Unlike its String, it allocates nothing.
func AppendLSN(dst []byte, lsn LSN) []byte {
	start := len(dst)
	dst = strconv.AppendUint(append(strconv.AppendUint(dst, uint64(lsn>>32), 16), '/'), uint64(uint32(lsn)), 16)
	for i := start; i < len(dst); i++ {
		if dst[i] >= 'a' {
			dst[i] -= 'a' - 'A'
		}
	}

	return dst
}
