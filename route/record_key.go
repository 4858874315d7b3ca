package route

import "github.com/mqbridge/mqb/internal/expr"

// VersionKey is the metadata key of the version of a changed or copied row. It is a decimal number
// below 2^63 that rises with each change of the row.
const VersionKey = "mqb.version"

// KeyPart is a value of a message that a key is made of.
type KeyPart struct {
	// Namespace is payload, metadata or message, as in a token.
	Namespace string
	// Name is a top-level field, a metadata key, or id. With payload, "" is the whole payload. The key and the time of
	// a message count as metadata, and are named by their tokens.
	Name string
}

// WholePayload is the part of a key that may depend on any field.
func WholePayload() KeyPart { return KeyPart{Namespace: "payload"} }

// MessageKey is the part that stands for the key of a message.
func MessageKey() KeyPart { return KeyPart{"metadata", expr.KeyToken} }

// KeyPartsOf returns what tokens read from a message.
func KeyPartsOf(tokens []Token) (parts []KeyPart) {
	for _, token := range tokens {
		switch {
		case token.Namespace == "payload":
			parts = append(parts, KeyPart{"payload", token.FirstMember()})
		case token.Namespace == "metadata", token.IsMessageID():
			parts = append(parts, KeyPart{token.Namespace, token.Selector})
		case token.Namespace == "message" && token.Selector != "payload" && token.Selector != "after":
			parts = append(parts, KeyPart{"metadata", token.String()})
		case token.Namespace == "message":
			parts = append(parts, WholePayload())
		}
	}

	return parts
}

// RecordKey is the key by which an output recognizes a record that it already has.
type RecordKey struct {
	Parts []KeyPart
	// Obstacle says why the output can't recognize a repeat, whatever the parts are. It is "" if it can.
	Obstacle string
	// Replaces means that a record replaces the one with its key. Otherwise the first one stays.
	Replaces bool
	// Version is the field by which the output tells an older record from a newer one, or "". An older one replaces nothing.
	Version string
	// ComparesVersions means that a change never replaces a newer one, if required_delivery is effectively-once.
	ComparesVersions bool
	// WantsCopiedChanges means that it also wants the changes that copied rows include. A row then goes back to
	// older values for a moment, but a row that is deleted during an interrupted copy doesn't stay.
	WantsCopiedChanges bool
	// Why says how the output uses the key. Condition is a requirement that mqb can't enforce, or "".
	Why, Condition string
	// Needs is set if only the real system knows the key, and says what it must be like. The route then has
	// the guarantee only if required_delivery asks for it, and the output checks the system at each start.
	Needs string
}

// KeyedOutput is the config of an output that takes a key from each message.
type KeyedOutput interface {
	// RecordKey returns nil if this configuration has no such key.
	RecordKey() *RecordKey
}

// KeyTracer is the config of a middleware that knows where the values of its result come from. For other
// middlewares that edit, each value may come from any field, and it varies if the middleware does.
type KeyTracer interface {
	// TraceKey returns the values of the incoming message that a value of the result is made of. ok is
	// false if the value may differ for the same message.
	TraceKey(part KeyPart) (from []KeyPart, ok bool)
}
