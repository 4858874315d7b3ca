package actors

import (
	"errors"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/internal/remedy"
	"github.com/mqbridge/mqb/internal/version"
)

// advise adds the hint that names the route and the partition, if a connector has attached a remedy.Advice.
func (c *claimedRun) advise(err error, partition string) error {
	if c.rt == nil {
		return err
	}

	_, canSeek := connectors.As[connectors.Seeker](c.rt.source)
	return remedy.Partition{Spec: c.rt.spec, ID: partition, CanSeek: canSeek}.Advise(err)
}

// addAdvice gives a way out to an error that stops a partition at its position, unless the connector has named one.
func (a *attempt) addAdvice(err error) error {
	if err == nil || fault.HasHint(err) || a.route.Spec == nil || a.route.Spec.InputCapabilities().Direct {
		return err
	}

	if advice := a.adviseOn(err); advice != "" {
		return fault.WithHint(err, advice)
	}

	return err
}

func (a *attempt) adviseOn(err error) string {
	partition := a.remedyPartition()
	if refused, ok := errors.AsType[*fault.RecordError](err); ok {
		switch refused.State {
		case fault.RecordIsOlder:
			return remedy.StoreRestored(partition)
		case fault.RecordIsEmpty:
			return remedy.StoreEmptied(partition)
		case fault.LegIsOlder:
			return remedy.OutputRestored(partition, refused.Position)
		case fault.RecordOfOtherCluster:
			return remedy.OtherCluster(partition)
		case fault.RecordInOtherStore:
			return remedy.OtherStore(partition)
		case fault.PromiseIsStranded:
			return "apply the version of the route that wrote it; " + remedy.PositionUnusable(partition)
		}
	}

	switch class := connectors.Classify(err); {
	case class == connectors.ClassGap:
		return "restore the input if you can; " + remedy.PositionUnusable(partition)
	case class == connectors.ClassForeign && !errors.As(err, new(*version.TooNewError)):
		return "check that the route names the right input; " + remedy.PositionUnusable(partition)
	case class == connectors.ClassRegressed && !a.hasClaimed:
		return remedy.RecordDamaged(partition)
	case class == connectors.ClassRegressed && !a.pipelineStarted.Load():
		// A running partition only sees that its record has changed. The next claim finds out how.
		return "restore the store if you can; " + remedy.PositionUnusable(partition)
	}

	return ""
}

func (a *attempt) remedyPartition() remedy.Partition {
	return remedy.Partition{Spec: a.route.Spec, ID: a.want.Partition.ID}
}
