package kafka

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/mqbridge/mqb/internal/failure/cause"
)

var causes = []cause.Rule{
	{Err: kerr.SaslAuthenticationFailed, Kind: cause.Login},
	{Err: kerr.UnsupportedSaslMechanism, Kind: cause.Login},
	{Err: kerr.TopicAuthorizationFailed, Kind: cause.Permission, Object: "topic"},
	{Err: kerr.GroupAuthorizationFailed, Kind: cause.Permission, Object: "consumer group"},
	{Err: kerr.TransactionalIDAuthorizationFailed, Kind: cause.Permission, Object: "transactional id"},
	{Err: kerr.ClusterAuthorizationFailed, Kind: cause.Permission},
	{Err: kerr.UnknownTopicOrPartition, Kind: cause.Missing, Object: "topic"},
	{Err: kerr.UnknownTopicID, Kind: cause.Missing, Object: "topic"},
	{Err: kerr.ThrottlingQuotaExceeded, Kind: cause.Overloaded},
}

// Diagnose recognizes the errors of the brokers and of logins.
func Diagnose(err error) cause.Cause {
	if login, ok := errors.AsType[*LoginError](err); ok && login.IsPermanent {
		return cause.Cause{Kind: cause.Login}
	}

	return cause.Match(err, causes)
}
