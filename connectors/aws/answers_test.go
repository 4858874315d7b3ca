package aws_test

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/test/runs"
)

// failedRows returns the class of each row of an error.
func failedRows(t *testing.T, err error) map[int]connectors.Class {
	t.Helper()
	rows, ok := errors.AsType[*connectors.RowsError](err)
	if !ok {
		t.Fatalf("no rows: %v", err)
	}

	classes := map[int]connectors.Class{}
	for _, row := range rows.Rows {
		classes[row.Index] = connectors.Classify(row.Err)
	}

	return classes
}

// Hazard: SNS has its own code for a missing permission, and a publisher needn't be allowed to read attributes.
func TestATopicNeedsOnlyThePermissionToPublishAndAResultForEachMessage(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("Action") != "PublishBatch" {
			http.Error(w, "<ErrorResponse><Error><Code>AuthorizationError</Code></Error></ErrorResponse>", http.StatusForbidden)
			return
		}

		fmt.Fprint(w, "<PublishBatchResponse><PublishBatchResult><Successful><member><Id>0</Id></member></Successful></PublishBatchResult></PublishBatchResponse>")
	}))
	t.Cleanup(server.Close)

	sink := runs.Sink(t, fmt.Sprintf("aws: {topic_arn: %q, endpoint_url: %q, access_key: test, secret_key: hunter2}", topic, server.URL))
	err := runs.NewPartition(t).Write(sink, "a", "b")
	if got := failedRows(t, err); !maps.Equal(got, map[int]connectors.Class{1: connectors.ClassConnection}) {
		t.Errorf("%v", err)
	}
}
