package redact

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/lease"
)

func TestAFailedCallKeepsItsCodeButNoWordsOfAServer(t *testing.T) {
	quoting := errors.New("Wert »4000123412341234« ist ungültig")
	for _, err := range []error{
		quoting, connectors.Connection(quoting), &catalog.Refusal{Route: "r", Reason: quoting.Error()}, errors.Join(lease.ErrUnavailable, quoting),
		&wire.Error{Message: quoting.Error(), Details: []string{quoting.Error()}, Code: wire.CodeFailed}, // from another node
	} {
		if got := Error(err); got.Code != wire.AsError(err).Code || strings.Contains(got.Error(), "4000") || !strings.Contains(got.Message, "role operate") {
			t.Errorf("%v became %+v", err, got)
		}
	}

	if got := Error(fmt.Errorf("route r: %w", catalog.ErrNotFound)); !strings.Contains(got.Message, "route r") {
		t.Errorf("an unknown route became %+v", got)
	}
}

func TestARedactedErrorSaysWhatHasFailed(t *testing.T) {
	redactor := Route{Spec: "output: {sqlx: {url: mysql://app@db/shop, table: orders}}"}
	for want, why := range map[string]cause.Cause{
		`the output archive refuses the field "age" of a record`: {Kind: cause.BadRecord, Side: cause.Output, Leg: "archive", Field: "age", Place: "id 17"},
		"the table shop.orders of the output does not exist":     {Kind: cause.Missing, Side: cause.Output, Object: "table shop.orders"},
		"the topic of the output does not exist":                 {Kind: cause.Missing, Side: cause.Output, Object: "topic orders.ann"},
		"the input lacks something that the route names":         {Kind: cause.Missing, Side: cause.Input, Object: "ann"},
		"the output refuses the password of user app":            {Kind: cause.Password, Side: cause.Output, Object: "user app"},
		"the output refuses the password":                        {Kind: cause.Password, Side: cause.Output, Object: "user ann"},
		"the route keeps failing":                                {},
	} {
		if got := redactor.Partition(lease.PartitionStatus{Error: "ann", Cause: why}).Error; got != want+whoSeesMore {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestOnlyPositionsThatCountAreShown(t *testing.T) {
	for position, want := range map[string]string{"": "", "17": "17", "001!00000000000000000017": "001!00000000000000000017",
		"#02616e6e": Hidden, "00004000123412341234 00000001": Hidden, "001!#02616e6e": Hidden} {
		if got := Position(position); got != want {
			t.Errorf("%q became %q", position, got)
		}
	}
}
