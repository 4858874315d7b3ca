package mongodb

import (
	"testing"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/internal/failure/fault"
)

func TestALostOplogIsAGap(t *testing.T) {
	t.Parallel()
	if err := WrapError("read", mongo.CommandError{Code: CodeHistoryLost}); fault.Classify(err) != fault.ClassGap {
		t.Fatal(err)
	}
}
