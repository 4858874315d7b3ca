package postgres

import (
	"fmt"
	"strings"

	"github.com/zeebo/xxh3"
)

// MaxNameBytes is the longest name that the server doesn't cut.
const MaxNameBytes = 63

// SpareName replaces a name that is taken or too long. Each salt gives another one.
func SpareName(name, salt string) string {
	return fmt.Sprintf("%s_%08x", strings.ToValidUTF8(name[:min(len(name), MaxNameBytes-9)], ""), uint32(xxh3.HashString(salt+"."+name)))
}
