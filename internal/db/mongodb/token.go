package mongodb

import (
	"encoding/binary"
	"encoding/hex"
	"errors"

	"go.mongodb.org/mongo-driver/v2/bson"
)

// TimeOfToken returns the time that begins a resume token. Nothing else says how far an idle stream has read.
func TimeOfToken(token bson.Raw) (bson.Timestamp, error) {
	const timestampType = 0x82
	var head [9]byte
	if text, _ := token.Lookup("_data").StringValueOK(); len(text) >= 2*len(head) {
		if _, err := hex.Decode(head[:], []byte(text[:2*len(head)])); err == nil && head[0] == timestampType {
			return bson.Timestamp{T: binary.BigEndian.Uint32(head[1:]), I: binary.BigEndian.Uint32(head[5:])}, nil
		}
	}

	return bson.Timestamp{}, errors.New("the server's resume token has an unknown format")
}
