package kafka

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/checkpoint"
	ckpt "github.com/mqbridge/mqb/checkpoint/kafka"
	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/internal/failure/cause"
)

// wrapError adds the context and the class of an error. Errors that need a new
// configuration, such as a wrong password, are permanent.
func (e *endpoint) wrapError(op string, err error) error {
	return e.wrapTopicError(e.config.Topic, op, err)
}

// wrapTopicError is wrapError for a topic that a template may have chosen.
func (e *endpoint) wrapTopicError(topic, op string, err error) error {
	err = fmt.Errorf("route %s: kafka %s: topic %s: %s: %w", e.spec.Name, e.config.URL, topic, op, err)
	if dial.Diagnose(err).Object == "topic" {
		err = cause.Mark(err, cause.Cause{Object: cause.Named("topic", topic)})
	}

	var classified *connectors.Error
	var login *dial.LoginError
	var broker *kerr.Error
	var cert *tls.CertificateVerificationError
	var remote *net.OpError
	var noTLS tls.RecordHeaderError
	var eof *kgo.ErrFirstReadEOF
	switch {
	case errors.As(err, &classified), errors.Is(err, context.Canceled), errors.Is(err, connectors.ErrGap), errors.Is(err, checkpoint.ErrForeign):
		return err
	case errors.As(err, &login) && login.IsPermanent:
		return connectors.Permanent(err, "")
	case login != nil:
		return connectors.Connection(err)
	case errors.Is(err, kerr.SaslAuthenticationFailed):
		e.settings.dial.ForgetCredentials()
		return connectors.Permanent(err, loginHint(e.settings.dial.EffectiveMechanism()))
	case op == "produce" && errors.Is(err, kerr.PolicyViolation):
		// Kafka has policies only for topics. Azure Event Hubs answers so when it throttles.
		return &connectors.Error{Class: connectors.ClassConnection, Err: cause.Mark(err, cause.Cause{Kind: cause.Overloaded}), Hint: "the service may be throttling this route: raise its throughput limit"}
	case ckpt.IsFenced(err) && dial.ThrottleOf(&e.settings.dial).IsHeavy():
		return &connectors.Error{Class: connectors.ClassConnection, Err: err, Hint: "the quota may be too low to send a transaction within a minute: raise it, or lower max_messages in a buffer step"}
	case errors.As(err, &broker):
		return connectors.Explain(err, remedies)
	case errors.As(err, &x509.HostnameError{}):
		return connectors.Permanent(err, "the brokers' certificates must name the addresses that clients use: mqb checks that even without ssl.endpoint.identification.algorithm")
	case errors.As(err, &cert):
		return connectors.Permanent(err, "set tls.ca_file to the authority of the brokers' certificates")
	case errors.As(err, &remote) && remote.Op == tlsAlert:
		return connectors.Permanent(err, "the broker refused the client certificate: check tls.cert_file and tls.key_file")
	case errors.As(err, &noTLS):
		return connectors.Permanent(err, "this listener does not speak TLS")
	case errors.As(err, &eof) && e.config.ClientProperties != "":
		return &connectors.Error{Class: connectors.ClassConnection, Err: err, Hint: "check that security.protocol in client_properties is that of this listener"}
	case errors.As(err, &eof) && e.settings.dial.Encrypted():
		return &connectors.Error{Class: connectors.ClassConnection, Err: err, Hint: "check whether this listener speaks TLS and needs a login; a login without TLS needs security.protocol sasl_plaintext"}
	case errors.As(err, &eof):
		return &connectors.Error{Class: connectors.ClassConnection, Err: err, Hint: "check whether this listener needs TLS (tls.required) or a login (username, password)"}
	}

	return connectors.Connection(err)
}

// tlsAlert is the error of crypto/tls for an alert from the other side.
const tlsAlert = "remote error"

func loginHint(mechanism dial.Mechanism) string {
	switch mechanism {
	case dial.OAuthBearer:
		return "check that the token has not expired, and that the brokers accept its issuer and audience"
	case dial.MSKIAM:
		return "check the AWS credentials, and that their policy allows kafka-cluster:Connect"
	}

	return "check username, password and sasl.mechanism"
}

const (
	permissionHint = "give the user this permission"
	sizeHint       = "the limit is max.message.bytes of the topic, after compression: raise it, or set compression.type in producer_options; message.max.bytes there limits the size before compression"
)

// remedies has the error codes that say something about the configuration or a record. All others,
// such as NOT_LEADER_OR_FOLLOWER or KAFKA_STORAGE_ERROR, are trouble of the cluster.
var remedies = []connectors.Remedy{
	{Cause: kerr.TopicAuthorizationFailed, Class: connectors.ClassPermanent, Hint: permissionHint},
	{Cause: kerr.GroupAuthorizationFailed, Class: connectors.ClassPermanent, Hint: permissionHint},
	{Cause: kerr.ClusterAuthorizationFailed, Class: connectors.ClassPermanent, Hint: permissionHint},
	{Cause: kerr.TransactionalIDAuthorizationFailed, Class: connectors.ClassPermanent, Hint: "let the user write with transactional ids that begin with mqb-, or with transactional_id_prefix if it is set"},
	{Cause: kerr.UnsupportedSaslMechanism, Class: connectors.ClassPermanent, Hint: "set sasl.mechanism to one that this listener offers"},
	{Cause: kerr.IllegalSaslState, Class: connectors.ClassPermanent, Hint: "check whether this listener takes a login"},
	{Cause: kerr.InvalidTopicException, Class: connectors.ClassPermanent},
	{Cause: kerr.PolicyViolation, Class: connectors.ClassPermanent},
	{Cause: kerr.InvalidConfig, Class: connectors.ClassPermanent},
	{Cause: kerr.InvalidPartitions, Class: connectors.ClassPermanent},
	{Cause: kerr.InvalidRequiredAcks, Class: connectors.ClassPermanent},
	{Cause: kerr.InvalidGroupID, Class: connectors.ClassPermanent},
	{Cause: kerr.InvalidReplicationFactor, Class: connectors.ClassPermanent, Hint: "the brokers' default.replication.factor needs more brokers than there are: start them, or create the topic yourself"},
	{Cause: kerr.InvalidTransactionTimeout, Class: connectors.ClassPermanent, Hint: "the brokers' transaction.max.timeout.ms must allow one minute"},
	{Cause: kerr.UnsupportedCompressionType, Class: connectors.ClassPermanent, Hint: "choose another compression.type"},
	{Cause: kerr.UnsupportedForMessageFormat, Class: connectors.ClassPermanent, Hint: "these brokers may lack idempotence, transactions or this compression.type"},

	{Cause: kerr.MessageTooLarge, Class: connectors.ClassData, Hint: sizeHint},
	{Cause: kerr.RecordListTooLarge, Class: connectors.ClassData, Hint: "the limit is segment.bytes of the topic"},
	{Cause: kerr.InvalidRecord, Class: connectors.ClassData, Hint: "for example, a compacted topic needs a key; to copy older records without one, set its cleanup.policy to delete meanwhile"},

	{Cause: kerr.NotEnoughReplicas, Class: connectors.ClassConnection, Hint: "fewer replicas than min.insync.replicas are in sync"},
	{Cause: kerr.InvalidTimestamp, Class: connectors.ClassConnection, Hint: "compare the clocks of this node and the brokers"},
}
