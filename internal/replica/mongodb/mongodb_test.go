package mongodb

import (
	"testing"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

func TestALostOplogIsAGap(t *testing.T) {
	t.Parallel()
	if err := wrapError("read", mongo.CommandError{Code: codeHistoryLost}); fault.Classify(err) != fault.ClassGap {
		t.Fatal(err)
	}
}
