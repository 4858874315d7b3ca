package mqtt

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/eclipse/paho.golang/packets"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
)

// refusal is a reason code of the broker that doesn't mean success.
type refusal struct {
	code byte
	text string // of the broker
}

func newRefusal(code byte, properties *packets.Properties) *refusal {
	if properties == nil {
		return &refusal{code: code}
	}

	return &refusal{code, properties.ReasonString}
}

func (e *refusal) Error() string {
	text := cmp.Or(e.text, reasons[e.code].text, "no reason given")
	return fmt.Sprintf("the broker refused: %.200s (reason code 0x%02X)", text, e.code)
}

// culprit is what a refusal blames.
type culprit int

const (
	theBroker culprit = iota
	theMessage
	// eitherOne needs other messages to decide.
	eitherOne
)

// reasons has the failures of section 2.4 of MQTT 5. A code means the same in all packets. Unknown
// codes blame the broker, so the route waits and recovers once the problem is fixed there.
var reasons = map[byte]struct {
	text, hint string
	culprit    culprit
	// isAboutTopic means that the broker is to blame if all messages have the same topic.
	isAboutTopic bool
}{
	packets.PubackUnspecifiedError:            {culprit: eitherOne},
	packets.DisconnectMalformedPacket:         {text: "malformed packet", culprit: eitherOne},
	packets.DisconnectProtocolError:           {text: "protocol error", culprit: eitherOne},
	packets.PubackImplementationSpecificError: {text: "not accepted", hint: "the log of the broker has the reason", culprit: eitherOne},
	packets.PubackNotAuthorized:               {text: "not authorized", hint: "check username, password and the access rules of the broker", culprit: eitherOne, isAboutTopic: true},
	packets.PubackTopicNameInvalid:            {text: "invalid topic", hint: "correct the topic", culprit: theMessage, isAboutTopic: true},
	packets.DisconnectPacketTooLarge:          {text: "message too large", hint: "raise the limit of the broker", culprit: theMessage},
	packets.PubackPayloadFormatInvalid:        {text: "invalid payload", culprit: theMessage},

	packets.ConnackUnsupportedProtocolVersion:           {text: "unsupported protocol version", hint: "set protocol: v3"},
	packets.ConnackInvalidClientID:                      {text: "invalid client id", hint: "set another client_id"},
	packets.ConnackBadUsernameOrPassword:                {text: "bad user name or password", hint: "check username and password"},
	packets.ConnackServerUnavailable:                    {text: "server unavailable"},
	packets.ConnackServerBusy:                           {text: "server busy"},
	packets.ConnackBanned:                               {text: "this client is banned"},
	packets.DisconnectServerShuttingDown:                {text: "shutting down"},
	packets.ConnackBadAuthenticationMethod:              {text: "bad authentication method"},
	packets.DisconnectKeepAliveTimeout:                  {text: "keep-alive timeout", hint: "raise keep_alive_seconds"},
	packets.DisconnectSessionTakenOver:                  {text: "another client has taken over the session", hint: "give each client a client_id of its own; with exact_client_id, keep all partitions of the route on one node"},
	packets.DisconnectTopicFilterInvalid:                {text: "invalid topic filter", hint: "correct the topic"},
	packets.PubackPacketIdentifierInUse:                 {text: "packet id in use"},
	packets.PubcompPacketIdentifierNotFound:             {text: "packet id not found"},
	packets.DisconnectReceiveMaximumExceeded:            {text: "too many messages in flight"},
	packets.DisconnectMessageRateTooHigh:                {text: "message rate too high", hint: "limit the rate of the route"},
	packets.PubackQuotaExceeded:                         {text: "quota exceeded", hint: "the broker is full: read its queues, or raise its limits"},
	packets.DisconnectAdministrativeAction:              {text: "disconnected by an administrator"},
	packets.DisconnectRetainNotSupported:                {text: "retained messages are not supported"},
	packets.DisconnectQoSNotSupported:                   {text: "QoS not supported", hint: "lower qos"},
	packets.DisconnectUseAnotherServer:                  {text: "use another server", hint: "check url"},
	packets.DisconnectServerMoved:                       {text: "the server has moved", hint: "change url"},
	packets.DisconnectSharedSubscriptionNotSupported:    {text: "shared subscriptions are not supported", hint: "remove partitions"},
	packets.DisconnectConnectionRateExceeded:            {text: "connection rate exceeded"},
	packets.DisconnectMaximumConnectTime:                {text: "maximum connection time reached"},
	packets.DisconnectWildcardSubscriptionsNotSupported: {text: "wildcards are not supported", hint: "name a single topic"},
}

func (e *refusal) culprit(hasFixedTopic bool) culprit {
	reason := reasons[e.code]
	if reason.isAboutTopic && hasFixedTopic {
		return theBroker
	}

	return reason.culprit
}

// wrapError adds the operation and a hint to an error of the broker or the connection. With its class,
// messages wait and never become dead letters.
func (c *client) wrapError(operation string, err error) error {
	return c.classify(connectors.ClassConnection, operation, err)
}

func (c *client) classify(class connectors.Class, operation string, err error) error {
	err = fmt.Errorf("route %s: mqtt: %s: %w", c.spec.Name, operation, err)
	if errors.Is(err, context.Canceled) {
		return err
	}

	classed := &connectors.Error{Class: class, Err: err}
	if refused, ok := errors.AsType[*refusal](err); ok {
		classed.Hint = reasons[refused.code].hint
	}

	return classed
}

// diagnose implements connectors.Type.Diagnose.
func diagnose(err error) cause.Cause {
	if refused, ok := errors.AsType[*refusal](err); ok {
		return cause.Cause{Kind: kinds[refused.code]}
	}

	return cause.Cause{}
}

var kinds = map[byte]cause.Kind{
	packets.ConnackBadUsernameOrPassword:   cause.Password,
	packets.ConnackBanned:                  cause.Login,
	packets.ConnackBadAuthenticationMethod: cause.Login,
	packets.PubackNotAuthorized:            cause.Permission,
	packets.PubackQuotaExceeded:            cause.Full,
	packets.ConnackServerBusy:              cause.Overloaded,
	packets.DisconnectMessageRateTooHigh:   cause.Overloaded,
	packets.ConnackServerUnavailable:       cause.Unreachable,
}
