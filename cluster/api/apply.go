package api

import (
	"net/http"

	"github.com/mqbridge/mqb/cluster/catalog"
)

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
