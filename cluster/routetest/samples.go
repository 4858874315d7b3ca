package routetest

import (
	"fmt"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// newBatch returns samples as the input of a route would give them.
func newBatch(spec *route.Spec, samples []route.Sample) *message.Batch {
	var cells *message.Table
	if input, ok := spec.Input.Config.(route.CellReporter); ok {
		cells = input.CellTable()
	}

	batch := message.NewBatch()
	batch.DescribeAll(cells)

	for i, sample := range samples {
		if fields, ok := sample.Payload.(route.Ordered); ok && cells != nil {
			sample.Payload = asCells(fields, cells.Rest.Nullable)
		}

		batch.Append(payloadText(sample.Payload), int64(i), int64(i+1))
		if sample.Key != nil {
			batch.SetKey([]byte(*sample.Key))
		}

		if sample.Time != nil {
			batch.SetTime(*sample.Time)
		}

		for _, name := range slices.Sorted(maps.Keys(sample.Metadata)) {
			batch.AddText(name, sample.Metadata[name])
		}
	}

	return batch
}

// asCells makes texts of all values, since a CSV file has no numbers.
func asCells(fields route.Ordered, hasNulls bool) route.Ordered {
	return lists.Map(fields, func(field route.OrderedEntry) route.OrderedEntry {
		if field.Value != nil {
			field.Value = string(payloadText(field.Value))
		} else if !hasNulls {
			field.Value = ""
		}

		return field
	})
}

func payloadText(payload any) []byte {
	if text, ok := payload.(string); ok {
		return []byte(text)
	}

	return appendJSON(nil, payload)
}

// appendJSON keeps the order of fields and the digits of numbers.
func appendJSON(dst []byte, value any) []byte {
	switch value := value.(type) {
	case nil:
		return append(dst, "null"...)
	case string:
		return jsontext.AppendString(dst, []byte(value))
	case route.Ordered:
		start := len(dst)
		for _, field := range value {
			dst = append(appendJSON(append(dst, ','), field.Key), ':')
			dst = appendJSON(dst, field.Value)
		}

		return jsontext.CloseObject(dst, start)
	case []any:
		dst = append(dst, '[')
		for i, element := range value {
			if i > 0 {
				dst = append(dst, ',')
			}

			dst = appendJSON(dst, element)
		}

		return append(dst, ']')
	}

	return fmt.Append(dst, value)
}
