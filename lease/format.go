package lease

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/mqbridge/mqb/internal/lib/stateformat"
	"github.com/mqbridge/mqb/message"
)

// KeysFormat is the version of the keys of a cluster and of their values, except for routes and
// checkpoint records. A release that changes their meaning must raise it, and store it in Keys.Format.
const KeysFormat = 1

// CheckFormat refuses a cluster whose keys a newer release has converted.
func (k Keys) CheckFormat(ctx context.Context, coordinator Coordinator) error {
	kv, _, err := coordinator.Get(ctx, k.Format())
	if err != nil || kv == nil {
		return err
	}

	stored, err := strconv.Atoi(string(kv.Value))
	if err != nil {
		return fmt.Errorf("read %s: %w", k.Format(), err)
	}

	return stateformat.Check("the cluster's state in the coordinator", stored, KeysFormat)
}

// RouteFormat is the version of stored routes: of the fields of Route, and of the meaning of its
// specs. A release that changes a default or the result of a setting must raise it, and keep the
// old meaning for routes with a lower Route.Format.
const RouteFormat = 1

// CheckFormat refuses a route that a newer release stored. Such a route must not be run, changed
// or deleted.
func (r *Route) CheckFormat(name string) error {
	if err := stateformat.Check("route "+name, r.Format, RouteFormat); err != nil {
		return err
	}

	return stateformat.Check("the message id scheme of route "+name, r.IDFormat, message.IDFormat)
}

// UnmarshalJSON accepts fields of another type in a route of a newer format. Such a route then
// fails CheckFormat, instead of looking damaged or deleted.
func (r *Route) UnmarshalJSON(data []byte) error {
	type fields Route
	err := json.Unmarshal(data, (*fields)(r))
	if r.Format > RouteFormat {
		return nil
	}

	return cmp.Or(err, r.takeSince())
}
