package objectstore

import (
	"github.com/mqbridge/mqb/connectors/objectstore/internal/rest"
	"github.com/mqbridge/mqb/internal/dial/s3"
	"github.com/mqbridge/mqb/internal/failure/cause"
)

// diagnose implements connectors.Type.Diagnose.
func diagnose(err error) cause.Cause {
	switch s3.Code(err) {
	case "NoSuchBucket":
		return cause.Cause{Kind: cause.Missing, Object: "bucket"}
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken":
		return cause.Cause{Kind: cause.Login}
	case "AccessDenied":
		return cause.Cause{Kind: cause.Permission}
	case "SlowDown":
		return cause.Cause{Kind: cause.Overloaded}
	}

	return cause.OfStatus(rest.AnswerOf(err).Status, "bucket or object")
}
