package positions

import (
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
)

// newSetRequest returns the dry run of checkpoint set for PARTITION VALUE, or for TIME. It resolves a
// relative time, so that the change has the one that the user has confirmed.
func newSetRequest(args []string, now time.Time) (api.SetRequest, error) {
	req := api.SetRequest{Value: args[len(args)-1], DryRun: true}
	since, err := catalog.ParseTime(req.Value, now)
	if err == nil {
		req.Value = catalog.FormatTime(since)
	}

	switch {
	case len(args) == 2 && args[0] == "": // such as a variable that isn't set; it must not move the whole route
		return req, &api.Error{Message: "the name of the partition is empty", Code: api.CodeUsage}
	case len(args) == 2:
		req.Partition = args[0]
	case err != nil:
		return req, &api.Error{Message: err.Error(), Code: api.CodeUsage, Hint: "write PARTITION VALUE, or a time: " + catalog.TimeForms}
	}

	return req, nil
}
