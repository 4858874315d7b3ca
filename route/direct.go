package route

import "fmt"

// judgeDirect judges a route whose output takes the rows from its input by itself. It refuses the settings that
// concern messages, since they would have no effect.
func (j *legJudge) judgeDirect() {
	name := j.spec.Input.Type
	if !j.source.Direct {
		name = j.output.Endpoint.Type
	}

	refuse := func(isWrong bool, problem, hint string) {
		if isWrong {
			j.conflicts = append(j.conflicts, fmt.Sprintf("%s %s (%s)", name, problem, hint))
		}
	}
	const otherWay = "for single tables, use an input such as postgres_cdc and an output such as sqlx"
	if j.spec.Input.Type != j.output.Endpoint.Type || j.output.Through != nil {
		refuse(true, "must be both the input and the only output of its route", otherWay)
		j.limitGuarantee(AtMostOnce, "")
		return
	}

	refuse(len(j.spec.Input.Middlewares)+len(j.spec.Output.Middlewares) > 0, "takes no steps and no handler, since the target must equal the source", otherWay)
	refuse(j.spec.OnError == OnErrorDrop, "can't leave rows out, since the target must equal the source", "remove on_error")
	refuse(j.spec.CheckpointStore != "" || j.spec.Commit == CommitSeparate, "keeps its position in the target", "remove checkpoint_store and commit")
	if pair, ok := j.spec.Input.Config.(OutputChecker); ok {
		if err := pair.CheckOutput(j.output.Endpoint.Config); err != nil {
			j.conflicts = append(j.conflicts, err.Error())
		}
	}

	const question = "Are rows, position and fence one transaction?"
	if j.sink.Repeat == RepeatByTransaction {
		j.addReason(question, "yes", j.sink.Why)
		return
	}

	j.addReason(question, "no", j.sink.Why)
	j.limitGuarantee(EffectivelyOnce, "")
}
