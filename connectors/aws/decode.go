package aws

import (
	"encoding/base64"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/route"
)

// decoder makes the messages of a route out of those of a queue.
type decoder struct {
	// isFaithful adds the properties, and leaves what an output has encoded as it is.
	isFaithful bool
	dropped    *connectors.DroppedFields
}

// systemAttributes returns the names to ask for.
func (d decoder) systemAttributes() []types.MessageSystemAttributeName {
	names := []types.MessageSystemAttributeName{types.MessageSystemAttributeNameMessageGroupId}
	if d.isFaithful {
		names = append(names, types.MessageSystemAttributeNameMessageDeduplicationId, types.MessageSystemAttributeNameAWSTraceHeader)
	}

	return names
}

func (d decoder) decode(received *types.Message) *delivery.Message[*receipt] {
	m := &delivery.Message[*receipt]{
		Tag:     &receipt{handle: aws.ToString(received.ReceiptHandle), size: len(aws.ToString(received.Body))},
		ID:      aws.ToString(received.MessageId),
		Payload: []byte(aws.ToString(received.Body)),
	}
	if group, ok := received.Attributes[string(types.MessageSystemAttributeNameMessageGroupId)]; ok {
		m.Key = []byte(group)
	}

	for _, name := range slices.Sorted(maps.Keys(received.MessageAttributes)) {
		attribute := received.MessageAttributes[name]
		value := aws.ToString(attribute.StringValue)
		if attribute.BinaryValue != nil {
			value = string(attribute.BinaryValue)
		}

		m.Tag.size += len(name) + len(value)
		if d.isFaithful || !undoEncoding(m, name, value) {
			m.Metadata = append(m.Metadata, delivery.Pair{Name: name, Value: value})
		}
	}

	if d.isFaithful {
		d.addProperties(m, received)
	}

	return m
}

// undoEncoding applies an attribute that an output has added, and reports whether it was one.
func undoEncoding(m *delivery.Message[*receipt], name, value string) bool {
	switch {
	case name == binaryAttribute && value == "true":
		payload, err := base64.StdEncoding.DecodeString(string(m.Payload))
		if err == nil {
			m.Payload = payload
		}

		return err == nil
	case name == metadataAttribute:
		var rest map[string]string
		if json.Unmarshal([]byte(value), &rest) != nil {
			return false
		}

		for _, name := range slices.Sorted(maps.Keys(rest)) {
			m.Metadata = append(m.Metadata, delivery.Pair{Name: name, Value: rest[name]})
		}

		return true
	}

	return false
}

func (d decoder) addProperties(m *delivery.Message[*receipt], received *types.Message) {
	add := func(name, value string) {
		if value != "" {
			m.Source = append(m.Source, delivery.Pair{Name: name, Value: value})
		}
	}

	dataTypes := map[string]string{}
	for name, attribute := range received.MessageAttributes {
		if strings.HasPrefix(name, route.SourcePrefix) {
			d.dropped.CounterAt(connectors.DropSite{IsInput: true, Hint: "let the sender rename the attribute"}, name).Add(1) // no input accepts such names
		} else if dataType := aws.ToString(attribute.DataType); dataType != textType {
			dataTypes[name] = dataType
		}
	}

	if len(dataTypes) > 0 {
		text, _ := json.Marshal(dataTypes)
		add(typesProperty, string(text))
	}

	add(deduplicationProperty, received.Attributes[string(types.MessageSystemAttributeNameMessageDeduplicationId)])
	add(traceProperty, received.Attributes[string(types.MessageSystemAttributeNameAWSTraceHeader)])
	add(queueIDKey, m.ID)
}
