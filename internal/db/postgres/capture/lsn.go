package capture

import (
	"strconv"
	"strings"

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

// LSNOf is ParseLSN for a text that the server has written. A part that isn't a number counts as 0.
func LSNOf(text string) LSN {
	high, low, _ := strings.Cut(text, "/")
	upper, _ := strconv.ParseUint(high, 16, 32)
	lower, _ := strconv.ParseUint(low, 16, 32)
	return LSN(upper<<32 | lower)
}
