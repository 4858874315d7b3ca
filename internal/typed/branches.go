package typed

import (
	"log/slog"

	"github.com/mqbridge/mqb/message"
)

// Branches is where a decoder notes the branches of unions, which JSON doesn't show, and where an encoder
// finds them: in the metadata of one message.
type Branches struct {
	Batch *message.Batch
	Index int
	// IsKey means that the codec converts the key of the message.
	IsKey bool
	// Log gets a decoder's warning about records that JSON can't tell apart. It may be nil.
	Log *slog.Logger
}

// NoteFrom notes the branches of the last record of a Codec or a FileReader, if its format has unions.
func (b Branches) NoteFrom(decoder any) {
	if noter, ok := decoder.(interface{ NoteBranches(Branches) }); ok {
		noter.NoteBranches(b)
	}
}

// Apply makes a codec take the noted branches until the next call, if its format has unions.
func (b Branches) Apply(codec Codec) {
	if user, ok := codec.(interface{ UseBranches(Branches) }); ok {
		user.UseBranches(b)
	}
}
