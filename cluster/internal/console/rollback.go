package console

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/cluster/api"
)

type rollbackPage struct {
	Route   string
	Request api.RollbackRequest
	// Results has two routes if the route has an outbox.
	Results   []api.Applied
	IsRefused bool
}

// confirmRollback shows what a rollback would change.
func confirmRollback(v *visit) error { return v.callRollback(true) }

func rollBack(v *visit) error { return v.callRollback(false) }

func (v *visit) callRollback(isDryRun bool) error {
	generation, err := strconv.ParseUint(v.query("to"), 10, 64)
	if err != nil {
		return &api.Error{Message: "the generation is not a number", Code: api.CodeUsage}
	}

	content := rollbackPage{Route: v.r.PathValue("route"), Request: api.RollbackRequest{To: generation, Position: v.query("position"), DryRun: isDryRun}}
	result, err := v.api.Rollback(v.ctx, content.Route, content.Request)
	if err != nil {
		return err
	}

	content.Results = result.Routes
	content.IsRefused = slices.ContainsFunc(result.Routes, func(applied api.Applied) bool { return applied.Error != nil })
	if isDryRun || content.IsRefused {
		v.render(page{Template: "rollback", Title: "Roll back " + content.Route, Section: "overview", Content: content})
		return nil
	}

	v.redirect(routeURL(content.Route), notice{toneOK, fmt.Sprintf("The route has the configuration of generation %d again.", generation)})
	return nil
}
