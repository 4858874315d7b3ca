package nats

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
)

var (
	errSubjectNotTaken = errors.New("the stream does not take this subject")
	errShortWindow     = errors.New("the stream forgets message ids earlier than duplicate_window says")
	errRetention       = errors.New("the stream deletes messages that others have read")
	errAckPolicy       = errors.New("it does not acknowledge each message")
	errHeadersOnly     = errors.New("it delivers messages without their payloads")
	errPriorityGroups  = errors.New("it has priority groups")
	errOtherSubject    = errors.New("it delivers another subject")
	errConsumerGone    = errors.New("the consumer is gone")
	errCustomConsumer  = errors.New("it was deleted, and had other subjects than the route names")
	errLimitsChanged   = errors.New("the limits of the consumer were lowered")
	errMissed          = errors.New("messages were lost on the way from the server")
	errNoService       = errors.New("nobody answers requests")
	errNoAnswer        = errors.New("no answer within request_timeout_ms")
	errNoConfirmation  = fmt.Errorf("no answer after %v", answerTimeout)
	errOtherAnswer     = errors.New("the answer is not the confirmation of the stream")
	errNeverFits       = errors.New("the message is larger than the stream can store")
	errLooksLikeStatus = errors.New("readers would mistake an empty message with the metadata Status for a signal of the server")
	errStreamAnswers   = errors.New("a stream takes the subject and answers before any service")
	errNumbersUsed     = errors.New("this run has used all of its record numbers")

	errStoreFailed = apiError(10077)
)

// apiError matches the errors of JetStream with a code. server/errors.json of nats-server lists them.
func apiError(code jetstream.ErrorCode) error { return &jetstream.APIError{ErrorCode: code} }

const (
	loginHint       = "check username, password, token, credentials_file, the NKey and tls.cert_file"
	renewHint       = "renew credentials_file: the next connection reads it again"
	instructionHint = "check the Nats- headers in the setting headers"
)

// remedies say what an error means for the route and what to do about it. All other errors count as a
// lost connection. The route keeps retrying, so it recovers once the problem is fixed on the server.
// An error that a write can meet must not have the class retryable, which ends in dead letters.
var remedies = []connectors.Remedy{
	{Cause: nats.ErrAuthorization, Class: connectors.ClassConnection, Hint: loginHint},
	{Cause: nats.ErrAuthExpired, Class: connectors.ClassConnection, Hint: renewHint},
	{Cause: nats.ErrAuthRevoked, Class: connectors.ClassConnection, Hint: renewHint},
	{Cause: nats.ErrNkeysNotSupported, Class: connectors.ClassConnection, Hint: "add the NKey to the users of the server, or log in another way"},
	{Cause: nats.ErrPermissionViolation, Class: connectors.ClassConnection, Hint: "give the user this permission"},
	{Cause: errNoJWT, Class: connectors.ClassConnection, Hint: "use the .creds file of a user; for a seed alone, set nkey_file"},
	{Cause: errNoService, Class: connectors.ClassConnection, Hint: "start the service that subscribes to the subject"},
	{Cause: errNoAnswer, Class: connectors.ClassConnection, Hint: "check the service, or allow it more time"},
	{Cause: errStreamAnswers, Class: connectors.ClassConnection, Hint: "use a subject that no stream takes"},
	{Cause: errOtherAnswer, Class: connectors.ClassConnection, Hint: "check that the stream still takes the subject, and who else subscribes to it"},
	{Cause: nats.ErrNoResponders, Class: connectors.ClassConnection, Hint: "start the server with JetStream, correct domain, or set no_jetstream: true"},
	{Cause: jetstream.ErrJetStreamNotEnabledForAccount, Class: connectors.ClassConnection, Hint: "enable JetStream for the account, or set no_jetstream: true"},
	{Cause: jetstream.ErrStreamNotFound, Class: connectors.ClassConnection, Hint: "create the stream, or correct its name"},
	{Cause: jetstream.ErrNoStreamResponse, Class: connectors.ClassConnection, Hint: "check that the stream still exists and takes the subject"},
	{Cause: errSubjectNotTaken, Class: connectors.ClassConnection, Hint: "add the subject to the stream"},
	{Cause: errShortWindow, Class: connectors.ClassConnection, Hint: "raise the duplicate window of the stream, or lower duplicate_window"},
	{Cause: errStoreFailed, Class: connectors.ClassConnection, Hint: "it is probably full: read it, or raise its limits"},
	{Cause: apiError(10002), Class: connectors.ClassConnection, Hint: "free storage of the account, or raise its limits"},
	{Cause: apiError(10023), Class: connectors.ClassConnection, Hint: "free storage of the server, or raise its limits"},
	{Cause: apiError(10109), Class: connectors.ClassConnection, Hint: "a sealed stream takes no messages: use another one"},
	{Cause: apiError(10111), Class: connectors.ClassConnection, Hint: "allow rollups in the stream, or correct Nats-Rollup in headers"},
	{Cause: apiError(10166), Class: connectors.ClassConnection, Hint: "set allow_msg_ttl in the stream, or remove Nats-TTL from headers"},
	{Cause: apiError(10167), Class: connectors.ClassConnection, Hint: "the server is overloaded; if that lasts, lower batch_size"},

	{Cause: errRetention, Class: connectors.ClassRetryable, Hint: "read it like a queue with consumer: NAME, or read a mirror with retention limits"},
	{Cause: errAckPolicy, Class: connectors.ClassRetryable, Hint: "use another name for consumer, or create it with ack policy explicit"},
	{Cause: errHeadersOnly, Class: connectors.ClassRetryable, Hint: "use another name for consumer, or create it without headers_only"},
	{Cause: errPriorityGroups, Class: connectors.ClassRetryable, Hint: "use another name for consumer, or create it without them"},
	{Cause: jetstream.ErrNotPullConsumer, Class: connectors.ClassRetryable, Hint: "use another name for consumer, or create it without deliver_subject"},
	{Cause: errOtherSubject, Class: connectors.ClassRetryable, Hint: "use another name for consumer, or set stream instead of subject"},
	{Cause: errConsumerGone, Class: connectors.ClassRetryable, Hint: "the next run checks whether it was deleted"},
	{Cause: errCustomConsumer, Class: connectors.ClassRetryable, Hint: "create it again on the server"},
	{Cause: errLimitsChanged, Class: connectors.ClassRetryable, Hint: "the next run uses the new ones"},
	{Cause: errMissed, Class: connectors.ClassRetryable, Hint: "the next run reads them again"},
	{Cause: errNumbersUsed, Class: connectors.ClassRetryable, Hint: "the next run continues"},

	{Cause: nats.ErrMaxPayload, Class: connectors.ClassData, Hint: "the limit is max_payload of the server"},
	{Cause: jetstream.ErrStreamMessageExceedsMaximum, Class: connectors.ClassData, Hint: "the limit is max_msg_size of the stream"},
	{Cause: errNeverFits, Class: connectors.ClassData, Hint: "check max_bytes of the stream"},
	{Cause: apiError(10097), Class: connectors.ClassData, Hint: "all metadata together may have 64 KiB"},
	{Cause: errLooksLikeStatus, Class: connectors.ClassData, Hint: "rename the metadata"},
	{Cause: nats.ErrBadHeaderMsg, Class: connectors.ClassData, Hint: "rename the metadata: a header name has only letters, digits and some signs"},
	{Cause: apiError(10070), Class: connectors.ClassData, Hint: instructionHint}, // wrong last id
	{Cause: apiError(10071), Class: connectors.ClassData, Hint: instructionHint}, // wrong last sequence
	{Cause: apiError(10165), Class: connectors.ClassData, Hint: instructionHint}, // invalid TTL
	{Cause: apiError(10170), Class: connectors.ClassData, Hint: instructionHint}, // increment with a payload
	{Cause: apiError(10171), Class: connectors.ClassData, Hint: instructionHint}, // invalid increment
}

// wrapError adds the operation, the class and a hint to an error.
func (c *client) wrapError(operation string, err error) error {
	err = fmt.Errorf("route %s: nats: %s: %w", c.spec.Name, operation, err)
	if known, ok := errors.AsType[*connectors.Error](err); ok && !errors.Is(err, context.Canceled) && !errors.Is(err, connectors.ErrGap) {
		return &connectors.Error{Class: known.Class, Err: err}
	}

	return connectors.Explain(err, remedies)
}

// wrapError prefers the reason why the connection ended to the errors that this caused.
func (c *connection) wrapError(operation string, err error) error {
	if c.IsClosed() {
		err = fmt.Errorf("connection closed: %w", cmp.Or(c.LastError(), err))
	}

	return c.client.wrapError(operation, err)
}

// diagnose implements connectors.Type.Diagnose.
func diagnose(err error) cause.Cause { return cause.Match(err, causes) }

var causes = []cause.Rule{
	{Err: nats.ErrAuthorization, Kind: cause.Login},
	{Err: nats.ErrAuthExpired, Kind: cause.Login},
	{Err: nats.ErrAuthRevoked, Kind: cause.Login},
	{Err: nats.ErrPermissionViolation, Kind: cause.Permission},
	{Err: nats.ErrNoServers, Kind: cause.Unreachable},
	{Err: jetstream.ErrStreamNotFound, Kind: cause.Missing, Object: "stream"},
	{Err: apiError(10002), Kind: cause.Full},
	{Err: apiError(10023), Kind: cause.Full},
	{Err: apiError(10167), Kind: cause.Overloaded},
}
