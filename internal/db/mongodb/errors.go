package mongodb

import (
	"errors"
	"fmt"
	"slices"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/internal/failure/fault"
)

// Codes of the server's errors.
const (
	CodeUnauthorized    = 13
	CodeAuthentication  = 18
	CodeNoNamespace     = 26
	CodeNoIndex         = 27
	CodeEquivalentIndex = 85
	codeInvalid         = 121
	CodeNotReplicated   = 123
	CodeStreamFatal     = 280
	CodeHistoryLost     = 286
	// codeAtlas is how the shared tiers of Atlas refuse a command, or report a missing right.
	codeAtlas        = 8000
	CodeDuplicateKey = 11000
)

// unindexableCodes mean that an index can't hold a document.
var unindexableCodes = []int{
	171, 201, 16746, 16766, // arrays in a compound, text or hashed index
	17261, 17262, // the language of a text
	13026, 13027, 13067, 13068, 16755, 16756, 16804, // places and shapes
}

// HasCode reports whether an error is the server's, with one of the codes.
func HasCode(err error, codes ...int) bool {
	reported, ok := errors.AsType[mongo.ServerError](err)
	return ok && slices.ContainsFunc(codes, reported.HasErrorCode)
}

// IsRefused reports whether the user may not run a command, for lack of a right or because Atlas forbids it.
func IsRefused(err error) bool { return HasCode(err, CodeUnauthorized, codeAtlas) }

// WrapError says where an error happened, and gives it a class. It returns nil for nil.
func WrapError(operation string, err error) error {
	if err == nil {
		return nil
	}

	err = fmt.Errorf("mongodb: %s: %w", operation, err)
	switch {
	case fault.Classify(err) != fault.ClassRetryable:
		return err
	case HasCode(err, CodeHistoryLost, CodeStreamFatal):
		return fmt.Errorf("%w: the oplog no longer has the changes after the position: %v", fault.ErrGap, err)
	case HasCode(err, CodeDuplicateKey):
		return fault.Permanent(err, "drop the unique index in the target; mqbctl sync finish creates those of the source")
	case HasCode(err, codeInvalid):
		return fault.Permanent(err, "remove the validator in the target; mqbctl sync finish sets that of the source")
	case HasCode(err, unindexableCodes...):
		return fault.Permanent(err, "drop the index of the target that refuses the document")
	case HasCode(err, CodeUnauthorized):
		return &fault.Error{Class: fault.ClassRetryable, Err: err, Hint: "give the user the role read in the source, and readWrite in the target"}
	case HasCode(err, codeAtlas):
		return &fault.Error{Class: fault.ClassRetryable, Err: err, Hint: "in Atlas, check the user's password and roles, and the limits of the cluster's tier"}
	case HasCode(err, CodeAuthentication):
		return &fault.Error{Class: fault.ClassRetryable, Err: err, Hint: "check the user, the password, and authSource in the URL"}
	}

	return fault.Connection(err)
}
