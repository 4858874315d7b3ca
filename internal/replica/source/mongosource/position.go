package mongosource

import (
	"fmt"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/checkpoint"
)

// clusterTime is a timestamp of the oplog. As a position or a view, it includes the changes at that time.
// All changes of a transaction have the same one.
type clusterTime uint64

func timeOf(at bson.Timestamp) clusterTime { return clusterTime(at.T)<<32 | clusterTime(at.I) }

func (t clusterTime) timestamp() *bson.Timestamp {
	return &bson.Timestamp{T: uint32(t >> 32), I: uint32(t)} // #nosec G115 -- its two halves
}

// append appends the seconds and the counter with ten digits each, so that texts sort like times.
func (t clusterTime) append(dst []byte) []byte {
	var text [21]byte
	seconds, counter := t>>32, t&(1<<32-1)
	for i := 9; i >= 0; i-- {
		text[i], text[11+i] = '0'+byte(seconds%10), '0'+byte(counter%10)
		seconds, counter = seconds/10, counter/10
	}

	text[10] = '.'
	return append(dst, text[:]...)
}

func parseTime(text string) (clusterTime, error) {
	var at bson.Timestamp
	if _, err := fmt.Sscanf(text, "%d.%d", &at.T, &at.I); err != nil {
		return 0, fmt.Errorf("position %q is not one of MongoDB: %w", text, checkpoint.ErrForeign)
	}

	return timeOf(at), nil
}
