package api

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api/internal/redact"
	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/lease"
)

// plant sets each text below v to a marker with the name of its field.
func plant(v reflect.Value, field string) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("@" + field + "@")
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		plant(v.Elem(), field)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		plant(v.Index(0), field)
	case reflect.Map:
		element := reflect.New(v.Type().Elem()).Elem()
		plant(element, field)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.Zero(v.Type().Key()), element)
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				plant(v.Field(i), v.Type().Name()+"."+v.Type().Field(i).Name)
			}
		}
	}
}

func planted[T any]() (value T) {
	plant(reflect.ValueOf(&value).Elem(), "")
	return value
}

// markersIn returns the names of the fields whose text is in a value.
func markersIn(t *testing.T, value any) (fields []string) {
	t.Helper()
	text, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}

	for _, match := range regexp.MustCompile(`@([\w.]+)@`).FindAllSubmatch(text, -1) {
		fields = append(fields, string(match[1]))
	}

	return fields
}

// shownFields never have a text of a connector or a server, except the names of partitions and fields.
var shownFields = strings.Fields(`
	Cause.Kind Cause.Side Cause.Leg Cause.Field
	PartitionStatus.Route PartitionStatus.Partition PartitionStatus.State PartitionStatus.Guarantee PartitionStatus.Waits LegStatus.Name LegStatus.Guarantee RouteStatus.Route
	Run.Route Run.Partition Run.Node
	Event.Node Event.Instance Event.Kind Event.Route Event.Partition Event.Subject Events.Cursor Unreachable.Node Unreachable.Error
	Checkpoint.Route Checkpoint.Key Checkpoint.Partition Checkpoint.Leg Checkpoint.Series Checkpoint.Run Checkpoint.Store Checkpoints.ResetWarning
	Doubts.Route Doubt.Partition Doubt.Node SyncProgress.Slot SyncTable.Name SyncTable.State Count.Node
	Group.Name Group.State GroupPartition.Partition
	Check.Verdict Check.Check Check.Subject Check.Advice
	Vitals.Node Vitals.Version Vitals.NotReady Vitals.WriteError Vitals.DataDir Panics.Last RoutesFile.Path RoutesFile.Skipped`)

// Hazard: a new field passes the text of a connector on. An older node or a plugin may put a value into any text.
func TestEachTextIsRedactedOrKnownToHaveNoValues(t *testing.T) {
	status := lease.NodeStatus{Partitions: planted[[]lease.PartitionStatus](), Idle: planted[[]lease.PartitionStatus](), Routes: planted[[]lease.RouteStatus]()}
	snap := view.Snapshot{Statuses: map[string]lease.NodeStatus{"n1": status}, Totals: map[view.Key]lease.Totals{{}: planted[lease.Totals]()}}
	snap.Redact()
	redacted := []any{snap.Statuses, snap.Totals[view.Key{}], redact.Statuses(status.Partitions)}

	for _, answer := range []any{
		planted[History](), planted[Events](), planted[Checkpoints](), planted[Doubts](), planted[SyncProgress](),
		planted[WaitingLetters](), planted[Report](), planted[Vitals](), planted[Groups](),
	} {
		before := markersIn(t, answer)
		shown, ok := redactAnswer(answer)
		if !ok || !slices.Equal(markersIn(t, answer), before) {
			t.Errorf("%T is unknown, or was changed in place", answer)
		}

		redacted = append(redacted, shown)
	}

	for _, field := range markersIn(t, redacted) {
		if !slices.Contains(shownFields, field) {
			t.Errorf("the role read gets %s: redact it, or add it to shownFields if it can't quote a record", field)
		}
	}
}

func TestAnAnswerOfANewTypeIsNotSentToTheRoleRead(t *testing.T) {
	answer := httptest.NewRecorder()
	writeRedacted(answer, dlq.Count{Reason: "4000123412341234"}, nil)
	if answer.Code != http.StatusForbidden || strings.Contains(answer.Body.String(), "4000") {
		t.Errorf("got %d %s", answer.Code, answer.Body)
	}
}

func TestReadersDoNotSeeTheFixOfAnAudit(t *testing.T) {
	table := SyncTable{Audit: &SyncAudit{Difference: "3 different rows", Fix: "writes 3 rows again"}}
	if audit := redactTable(table).Audit; audit.Fix != "" || table.Audit.Fix == "" {
		t.Errorf("the copy is %+v, and the original %+v", audit, table.Audit)
	}
}
