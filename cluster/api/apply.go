package api

import (
	"net/http"

	"github.com/mqbridge/mqb/cluster/catalog"
)

// ApplyRequest is the JSON body of POST /v1/apply. Its options are also parameters of the query. An older node
// ignores them there, but refuses them in the body.
type ApplyRequest struct {
	File
	// Prune deletes the routes that the file lacks.
	Prune bool `json:"prune,omitempty"`
	// Atomic makes all changes or none.
	Atomic bool `json:"atomic,omitempty"`
}

func readApplyRequest(r *http.Request) (req ApplyRequest, err error) {
	if err := readFileInto(r, &req, &req.Text); err != nil {
		return req, err
	}

	for name, option := range map[string]*bool{"prune": &req.Prune, "atomic": &req.Atomic} {
		isSet, err := parseBool(r.URL.Query(), name)
		if err != nil {
			return req, err
		}

		if *option = *option || isSet; *option {
			addAuditAttrs(r, name, true)
		}
	}

	return req, nil
}

// auditDeleted names the routes that an apply has pruned.
func auditDeleted(r *http.Request, results []catalog.Result) {
	var deleted []string
	for _, res := range results {
		if res.Outcome == catalog.Deleted {
			deleted = append(deleted, res.Route)
		}
	}

	if deleted != nil {
		addAuditAttrs(r, "deleted", deleted)
	}
}
