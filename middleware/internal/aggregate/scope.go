package aggregate

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/middleware/state"
	"github.com/mqbridge/mqb/route"
)

// scopeList says under which keys each output of a route keeps the states of one field. The store has
// it, so that an output finds its states again when others are added, removed or renamed.
type scopeList struct {
	Outputs []outputScope `json:"outputs"`
}

type outputScope struct {
	Name   string `json:"name,omitempty"`
	Target string `json:"target"`
	// Suffix follows the field in the keys. It is "" for the output that had the field alone.
	Suffix string `json:"suffix,omitempty"`
	// Inherits means that a missing state starts from the one without a suffix. The outputs shared
	// that in the first release, and nobody changes it any more.
	Inherits bool `json:"inherits,omitempty"`
}

// claimScope returns where an aggregate keeps the states of a field. isShared means that another
// output of the route has the field too.
func claimScope(ctx context.Context, store state.Store, field string, own route.StateScope, isShared bool) (outputScope, error) {
	key := state.Key("mqb.outputs", field)
	for own.Target != "" {
		loaded, err := store.Load(ctx, []string{key})
		if err != nil {
			return outputScope{}, err
		}

		var list scopeList
		if err := decodeStored(key, loaded[key], &list); err != nil {
			return outputScope{}, err
		}

		scope := list.find(own, isShared)
		if scope.Name == own.Name && scope.Target == own.Target {
			return *scope, nil
		}

		scope.Name, scope.Target = own.Name, own.Target
		data, err := json.Marshal(list)
		if err == nil {
			err = store.Save(ctx, map[string]state.Value{key: {Data: data, Version: loaded[key].Version}}, 0)
		}

		if !errors.Is(err, state.ErrConflict) {
			return *scope, err
		}
	}

	return outputScope{}, nil
}

// find returns the entry of an output, which it adds if there is none.
func (l *scopeList) find(own route.StateScope, isShared bool) *outputScope {
	for _, matches := range []func(outputScope) bool{
		func(o outputScope) bool { return o.Name == own.Name && own.Name != "" },
		func(o outputScope) bool { return o.Target == own.Target },
		func(o outputScope) bool { return o.Suffix == "" && !isShared },
	} {
		if at := slices.IndexFunc(l.Outputs, matches); at >= 0 {
			return &l.Outputs[at]
		}
	}

	var added outputScope
	if isShared || len(l.Outputs) > 0 {
		added.Suffix = "@" + strconv.Itoa(len(l.Outputs)+1)
		added.Inherits = len(l.Outputs) == 0 || l.Outputs[0].Inherits
	}

	l.Outputs = append(l.Outputs, added)
	return &l.Outputs[len(l.Outputs)-1]
}
