package aws

import (
	"maps"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func TestAnAttributeWithANameOfMqbIsCounted(t *testing.T) {
	t.Parallel()
	const name = route.SourcePrefix + "own"
	d, batch := decoder{isFaithful: true, dropped: new(connectors.DroppedFields)}, message.NewBatch()
	d.decode(&types.Message{MessageAttributes: map[string]types.MessageAttributeValue{name: {DataType: new("Number"), StringValue: new("1")}}}).AddTo(batch, 0)

	if dropped := d.dropped.Counts(); batch.MetaLen(0) > 0 || !maps.Equal(dropped, map[string]int64{name: 1}) {
		t.Errorf("kept %d entries, and dropped %v", batch.MetaLen(0), dropped)
	}
}
