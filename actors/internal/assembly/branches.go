package assembly

import (
	"context"
	"fmt"

	"github.com/mqbridge/mqb/actors/pipeline"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
)

// Open opens a part of a composed output for a run. After an error it returns what was opened.
func (b *Branch) Open(ctx context.Context, legs []*OpenLeg, claim connectors.Claim, legStats func(name string) *pipeline.Stats) (branch *pipeline.Branch, err error) {
	branch = &pipeline.Branch{Entries: b.entries, Choose: b.choose, ChoiceKey: b.choiceKey, Varies: b.varies, RequestPolicy: b.requestPolicy, Traced: b.tracedRequest,
		RefusesFailures: b.answersCaller && !b.forwardsStatus || b.hasRequestDLQ, ForwardsStatus: b.forwardsStatus, DeadLetters: b.deadLetters.NewLetters(claim)}
	branch.Entries.IDSuffix = b.letterSuffix(legs)
	if b.newRouter != nil {
		if branch.Changes = b.newRouter(claim.Log).Within(claim); branch.Changes.IsSwitch() {
			branch.Choose = branch.Changes.Choose
		}
	}

	for _, leg := range legs {
		if leg.Leg == b.leg {
			branch.Leg = &pipeline.Leg{Name: leg.Name, Claim: leg.Claim, Writer: leg.Writer, WritePolicy: leg.WritePolicy,
				DeadLetters: leg.deadLetters.NewLetters(leg.Claim), Store: leg.Store, Stats: legStats(leg.Name),
				SkipsNothing: leg.SkipsNothing || leg.Rereads, Ordered: leg.isOrdered, PassesTurns: leg.passesTurns}
			branch.Traced = leg.Traced
			branch.Leg.Stats.Stored(leg.Claim.Record)
		}
	}

	if branch.Middlewares, err = openMiddlewares(ctx, b.Stages, claim); err != nil {
		return branch, err
	}

	if b.request != nil {
		own := claim
		own.Leg, own.Record = b.requestLeg, checkpoint.Record{}
		service, err := connectors.OpenPlain[connectors.ReplyWriter](ctx, b.request, own, "the output in request.to does not answer", "use one that answers, such as http")
		if err != nil {
			return branch, fmt.Errorf("open request: %w", err)
		}

		branch.Request = service
	}

	for _, way := range b.To {
		to, err := way.Open(ctx, legs, claim, legStats)
		branch.To = append(branch.To, to)
		if err != nil {
			return branch, err
		}
	}

	return branch, nil
}
