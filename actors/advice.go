package actors

import (
	"errors"

	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/stateformat"
)

// addAdvice gives a way out to an error that stops a partition at its position. It completes a remedy.Advice of a connector,
// and leaves any other hint alone. rt is nil if the run has failed before it had one.
func (a *attempt) addAdvice(err error, rt *assembly.Runtime) error {
	if err == nil || rt == nil {
		return err
	}

	_, canSeek := connectors.As[connectors.Seeker](rt.Source)
	partition := remedy.Partition{Spec: rt.Spec, ID: a.want.Partition.ID, CanSeek: canSeek}
	if err = partition.Advise(err); fault.HasHint(err) || rt.Spec.InputCapabilities().Direct {
		return err
	}

	if advice := a.adviseOn(err, partition); advice != "" {
		return fault.WithHint(err, advice)
	}

	return err
}

func (a *attempt) adviseOn(err error, partition remedy.Partition) string {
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
	case class == connectors.ClassForeign && !errors.As(err, new(*stateformat.TooNewError)):
		return "check that the route names the right input; " + remedy.PositionUnusable(partition)
	case class == connectors.ClassRegressed && !a.hasClaimed:
		return remedy.RecordDamaged(partition)
	case class == connectors.ClassRegressed && !a.pipelineStarted.Load():
		// A running partition only sees that its record has changed. The next claim finds out how.
		return "restore the store if you can; " + remedy.PositionUnusable(partition)
	}

	return ""
}
