package expr

import (
	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/message"
)

// evalInput is the message for which an expression is evaluated.
type evalInput struct {
	b       *message.Batch
	i       int
	payload string
}

// find returns the value at a path of the payload.
func (in evalInput) find(path fieldPath) gjson.Result { return path.find(in.payload) }
