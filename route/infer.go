package route

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Inference is the delivery guarantee of a route, with the reasons.
type Inference struct {
	// Guarantee is the weakest guarantee of all legs.
	Guarantee Guarantee
	Legs      []LegPromise
	// Raise is the simplest change for a stronger guarantee, "" if there is none.
	Raise string
	// Conflicts are combinations that cannot run at all. The decoder reports
	// them as errors, so a decoded route has none.
	Conflicts []string
	// Steps are the input, the middlewares and the output in the order in which they
	// run. Rules such as retry are shown with the output: "file (retry, dlq)".
	Steps []string
	// Branches are the outputs of a composed output, one line each, indented like a tree.
	Branches []string
}

// LegPromise is the guarantee of one output of a route, or of a dlq.
type LegPromise struct {
	Name      string
	Guarantee Guarantee
	// Reasons in the order of the path of a record.
	Reasons []Reason
	// Window is the time within which repeats are dropped. It is "" if there is no limit, or if repeats
	// are never dropped.
	Window string
	// Conditions are requirements of the guarantee that mqb can't enforce.
	Conditions []string
	Raise      string
}

// Reason is a question that influenced the guarantee, with its answer.
type Reason struct {
	Question string
	Answer   string
	Why      string
}

// strength orders guarantees, weakest first.
var strength = []Guarantee{AtMostOnce, AtLeastOnce, EffectivelyOnce, ExactlyOnce}

// Compare orders two guarantees: -1 when g is weaker than h.
func (g Guarantee) Compare(h Guarantee) int {
	return slices.Index(strength, g) - slices.Index(strength, h)
}

// DeliveryError says that a route is weaker than its required_delivery.
type DeliveryError struct {
	Required, Got Guarantee
	Raise         string
}

func (e *DeliveryError) Error() string {
	s := fmt.Sprintf("required_delivery is %s, but the route is %s", e.Required, e.Got)
	if e.Raise != "" {
		s += "; to raise it: " + e.Raise
	}

	return s
}

// Meets returns a *DeliveryError if the route is weaker than required; ""
// requires nothing (invariant 9).
func (in Inference) Meets(required Guarantee) error {
	if required == "" || in.Guarantee.Compare(required) >= 0 {
		return nil
	}

	return &DeliveryError{Required: required, Got: in.Guarantee, Raise: in.Raise}
}

// Lines formats the inference for people.
func (in Inference) Lines() []string {
	var out []string
	for _, l := range in.Legs {
		out = append(out, fmt.Sprintf("%s: %s", l.Name, l.Guarantee))
		for _, r := range l.Reasons {
			line := fmt.Sprintf("  %s %s", r.Question, r.Answer)
			if r.Why != "" {
				line += ": " + r.Why
			}

			out = append(out, line)
		}

		if l.Window != "" {
			out = append(out, "  Repeats are absorbed within: "+l.Window)
		}

		for _, c := range l.Conditions {
			out = append(out, "  As long as: "+c)
		}

		if l.Raise != "" {
			out = append(out, "  To raise it: "+l.Raise)
		}
	}

	return out
}

// Infer derives the guarantee of a route from the capabilities of its endpoints and
// middlewares. It does not connect to real systems: they are checked when the route
// starts. A spec with unknown types is at-most-once.
func Infer(spec *Spec, types Types) Inference {
	if spec.Outbox != nil {
		return spec.Outbox.infer(types)
	}

	in := Inference{Guarantee: ExactlyOnce}
	input, ok := types.Endpoint(spec.Input.Type)
	if !ok || input.Source == nil {
		return Inference{Guarantee: AtMostOnce, Conflicts: []string{"an endpoint of the route is not known"}}
	}

	changeLegs := spec.changeLegs()
	for _, leg := range spec.Outputs() {
		output, ok := types.Endpoint(leg.Endpoint.Type)
		if !ok || output.Sink == nil {
			return Inference{Guarantee: AtMostOnce, Conflicts: []string{"an endpoint of the route is not known"}}
		}

		j := newLegJudge(spec, leg, input, output, types)
		j.judgeLeg()
		j.checkSkipping(types)
		j.checkChanges(changeLegs)
		name, letters := "output", "dlq"
		if leg.Through != nil {
			name, letters = leg.Name, leg.Name+" dlq"
		}

		in.Conflicts = append(in.Conflicts, j.conflicts...)
		in.addLeg(j.promise(name))
		if e := leg.DeadLetters(); e != nil {
			if t, ok := types.Endpoint(e.Type); ok && t.Sink != nil {
				if t.Sink(e.Config).Load {
					in.Conflicts = append(in.Conflicts, "load_mode cannot be used in a dlq, whose records arrive at any time (remove it there)")
				}

				if t.Sink(e.Config).Direct {
					in.Conflicts = append(in.Conflicts, e.Type+" cannot hold dead letters (use a file, a topic or a table)")
				}

				in.addLeg(j.judgeDeadLetters(t.Sink(e.Config)).promise(letters))
			}
		}
	}

	in.judgeSharedLetters(spec, input, types)
	in.checkRequests(&spec.Output, types)
	in.checkChoices(spec, types)
	in.checkStates(spec, types)
	in.describeSteps(spec, types)
	return in
}

// judgeSharedLetters judges a dlq of a composed output that no leg uses, since each has its own.
func (in *Inference) judgeSharedLetters(spec *Spec, input EndpointType, types Types) {
	var judged []*Endpoint
	for _, leg := range spec.Outputs() {
		judged = append(judged, leg.DeadLetters())
	}

	for _, leg := range spec.Outputs() {
		for i, e := range leg.Through {
			dlq := OutputLeg{Endpoint: e, Through: leg.Through[:i]}.DeadLetters()
			if dlq == nil || slices.Contains(judged, dlq) {
				continue
			}

			judged = append(judged, dlq)
			if t, ok := types.Endpoint(dlq.Type); ok && t.Sink != nil {
				j := &legJudge{spec: spec, output: leg, source: input.Source(spec.Input.Config)}
				in.addLeg(j.judgeDeadLetters(t.Sink(dlq.Config)).promise(e.Type + " dlq"))
			}
		}
	}
}

// checkRequests refuses the requests in an output whose service gives no answers.
func (in *Inference) checkRequests(output *Endpoint, types Types) {
	if request, ok := output.Config.(Requester); ok {
		service := request.Request()
		if t, ok := types.Endpoint(service.Type); ok && t.Sink != nil && !t.Sink(service.Config).Answers {
			in.Conflicts = append(in.Conflicts, "request.to: this "+service.Type+" output cannot answer a request (use one that answers, such as http, nats with request_reply, or sqlx with lookup_query)")
		}
	}

	if composed, ok := output.Config.(Composed); ok {
		for _, branch := range composed.Branches() {
			in.checkRequests(branch.Endpoint, types)
		}
	}
}

// addLeg adds a leg. The weakest one decides about the route.
func (in *Inference) addLeg(leg LegPromise) {
	in.Legs = append(in.Legs, leg)
	if len(in.Legs) == 1 || leg.Guarantee.Compare(in.Guarantee) < 0 {
		in.Guarantee, in.Raise = leg.Guarantee, leg.Raise
	}
}

// judgeDeadLetters judges the dlq of a leg. It is never stronger than the input, and a
// crash may repeat dead letters.
func (j *legJudge) judgeDeadLetters(sink SinkCapabilities) *legJudge {
	dlq := &legJudge{spec: j.spec, output: j.output, guarantee: ExactlyOnce, source: j.source, sink: sink}
	dlq.sink.Inbox = false // a record that is delivered again becomes another letter
	dlq.checkPosition()
	if sink.System != "" && sink.System == j.sink.System {
		dlq.addReason("Are letters, rows, position and fence one transaction?", "yes", "the dlq is in the system of the output")
		if j.rereads {
			dlq.addReason("Can the dlq skip the letters that it has?", "no", "the output cannot skip their records")
			dlq.limitGuarantee(AtLeastOnce, "a route for each output")
		}

		return dlq
	}

	dlq.addReason("Is a dead letter stored before the position moves past its record?", "yes", "")
	if (j.source.Renumbers || j.source.Windowed && j.source.CountsRows) && !sink.Discards {
		dlq.addReason("Is a dead-lettered record recognized after a crash?", "no", "it gets another number, so it may become a second letter or reach the output")
		dlq.limitGuarantee(AtLeastOnce, "a dlq in the same database as the output")
		return dlq
	}

	const staysOut = "Does a dead-lettered record stay out of the output?"
	if j.source.Resume == ResumeByRedelivery {
		dlq.addReason(staysOut, "not always", "after a crash, the input delivers it again, and the output may then accept it")
	} else {
		dlq.addReason(staysOut, "yes", "the decision is stored in the checkpoint record first")
	}

	switch {
	case sink.Discards:
		dlq.addReason("Does the dlq keep anything?", "no", "")
	case sink.LettersOnce:
		dlq.addReason("Does the dlq remove duplicates?", "yes", "by its id")
		raise := ""
		if j.sink.System != "" {
			raise = "a dlq in the same system as the output, whose transactions then take the letters"
		}

		dlq.limitGuarantee(EffectivelyOnce, raise)
	default:
		dlq.addReason("Does the dlq remove duplicates?", "no", "duplicates have the same id (metadata mqb.id)")
		dlq.limitGuarantee(AtLeastOnce, "a dlq that detects duplicates by id, such as a table with a unique column id")
	}

	return dlq
}

func (j *legJudge) promise(name string) LegPromise {
	return LegPromise{
		Name: name, Guarantee: j.guarantee, Reasons: j.reasons, Window: j.window, Conditions: j.conditions,
		Raise: strings.Join(j.raise, ", and "),
	}
}

// legJudge checks one leg. Each check may lower the guarantee.
type legJudge struct {
	spec   *Spec
	output OutputLeg
	source SourceCapabilities
	sink   SinkCapabilities
	stages []stage     // in the order in which they run
	key    *keyVerdict // nil if the output takes no key from its messages

	// rereads: the leg may get records again that it has written.
	rereads bool

	guarantee  Guarantee
	raise      []string // changes that would remove the lowest limits
	reasons    []Reason
	window     string
	conditions []string
	conflicts  []string
}

func newLegJudge(spec *Spec, leg OutputLeg, input, output EndpointType, types Types) *legJudge {
	j := &legJudge{
		spec: spec, output: leg, guarantee: ExactlyOnce,
		source: input.Source(spec.Input.Config), sink: output.Sink(leg.Endpoint.Config),
		stages: stagesBefore(spec, append(slices.Clip(leg.Through), leg.Endpoint), types),
	}
	j.key = j.judgeKey()
	return j
}

func (j *legJudge) addReason(question, answer, why string) {
	j.reasons = append(j.reasons, Reason{question, answer, why})
}

// limitGuarantee lowers the guarantee to g at most. raise says how to avoid that. If
// several limits are equally low, all of them must be removed, so their texts are
// joined.
func (j *legJudge) limitGuarantee(g Guarantee, raise string) {
	switch c := g.Compare(j.guarantee); {
	case c > 0 || g == ExactlyOnce:
		return
	case c < 0:
		j.guarantee, j.raise = g, nil
	}

	if raise != "" && !slices.Contains(j.raise, raise) {
		j.raise = append(j.raise, raise)
	}
}

func (j *legJudge) judgeLeg() {
	if j.spec.Commit == CommitTransactional && j.sink.Repeat != RepeatByTransaction {
		j.conflicts = append(j.conflicts, fmt.Sprintf("commit: transactional needs a transactional output, and %s is not one", j.output.Endpoint.Type))
	}

	if j.source.Direct || j.sink.Direct {
		j.judgeDirect()
		return
	}

	if j.sink.Discards {
		j.addReason("Does the output keep anything?", "no", "nothing can be lost or duplicated")
		return
	}

	j.checkLoad()
	j.checkInboxKeys()
	j.checkPosition()
	j.checkEgress()
	j.checkStore()
	j.checkStages()
	if j.output.HasRequest() {
		j.addReason("Is a repeated request answered like the first one?", "unknown", "the service decides; http sends an Idempotency-Key")
		j.limitGuarantee(AtLeastOnce, "an output without request")
		if j.sink.Repeat == RepeatByName {
			j.conflicts = append(j.conflicts, "an answer may change when a request is repeated, so a part could not be rebuilt: name_by: source_position cannot be used after a request")
		}
	}

	switch repeat := j.sink.Repeat; {
	case repeat == RepeatByTransaction:
		j.checkTransaction()
	case repeat == RepeatByName:
		j.checkParts()
	case repeat == RepeatByTruncation:
		j.checkAppends()
	case repeat == RepeatByKey || j.key != nil:
		j.checkKey()
	default:
		j.addReason("Does the output remove duplicates of repeated writes?", "no", j.sink.Why)
		j.limitGuarantee(AtLeastOnce, j.sink.Raise)
	}

	j.checkWriteOrder()
	j.checkDurability()
	j.checkBadRecords()
}

// checkSkipping asks whether a leg can skip the records that it has passed, when a slower one reads them again.
func (j *legJudge) checkSkipping(types Types) {
	if j.output.Through == nil || j.sink.Discards || j.source.Resume == ResumeNever {
		return
	}

	if j.source.CountsRows {
		j.addReason("Can the output skip the records that it has written?", "not always", "rows of a table may get other numbers when they are read again")
		j.limitByRepeats("a route for each output")
	}

	const question = "Does a record take the same way after a crash?"
	j.rereads = j.source.CountsRows || j.output.HasChoice(ChoiceUnstable, j.spec, types)
	switch {
	case j.output.HasChoice(ChoiceUnstable, j.spec, types):
		j.addReason(question, "no", "the switch may choose another output")
		j.limitGuarantee(AtLeastOnce, "an input with numbered records, such as kafka or file, without pack or unpack before the switch")
		if j.sink.Repeat == RepeatByName {
			j.conflicts = append(j.conflicts, "the switch may choose another output after a crash, so a part could not be rebuilt (leave out name_by: source_position)")
		}
	case j.output.HasChoice(ChoiceStored, j.spec, types):
		j.addReason(question, "yes", "the choice of the switch is committed first")
	}

	if j.output.IsOrdered(j.spec, types) {
		j.checkOrder()
	}

	// A restart frees the keys after the slowest leg, and another partition may take them.
	for _, s := range j.stages {
		if s.Drops && s.Remembers && !s.Edits {
			j.conditions = append(j.conditions, "messages with the same key of "+s.name+" are in the same partition (otherwise a crash may let a key pass twice)")
		}
	}

	for _, m := range (OutputLeg{Endpoint: &j.spec.Input, Through: j.output.Through}).Middlewares() {
		if t, ok := types.Middleware(m.Type); ok && t.Capabilities(m.Config).Packs {
			j.addReason("Can the output skip the records that it has written?", "no", m.Type+" may put them into one message with new records")
			j.limitGuarantee(AtLeastOnce, m.Type+" beside each single output")
		}
	}
}

// checkOrder judges a leg that changes the same table as another one. They take turns between records.
func (j *legJudge) checkOrder() {
	const question = "Do the changes of a row keep their order?"
	if at := slices.IndexFunc(j.stages, func(s stage) bool { return s.Shape == ShapeSplit }); at >= 0 {
		j.addReason(question, "no", "the messages that "+j.stages[at].name+" makes of one record may overtake each other")
		j.limitGuarantee(AtLeastOnce, "a single output for the table, or "+j.stages[at].name+" in an earlier route")
		return
	}

	j.addReason(question, "yes", "the outputs that share its table take turns, with a commit each time")
}

// checkLoad refuses what can't become visible in one transaction at the end of the input.
func (j *legJudge) checkLoad() {
	if !j.sink.Load {
		return
	}

	refuse := func(problem, hint string) {
		j.conflicts = append(j.conflicts, fmt.Sprintf("load_mode %s (%s)", problem, hint))
	}
	if !j.spec.ExitOnEmpty {
		refuse("commits the load when the input ends, but this route never ends", "set exit_on_empty: true")
	}

	if j.source.Resume != ResumeAtPosition {
		refuse("needs an input that can be read again after a crash, and "+j.spec.Input.Type+" cannot", "use one that resumes at a position, such as file or sqlx with cursor_column")
	} else if j.source.Windowed {
		refuse("commits at the end, but this input waits for a commit after each batch", "use one that keeps its records, such as sqlx with cursor_column")
	}

	if j.source.Split != "" {
		refuse("needs an input with one partition, and this one has "+j.source.Split, "remove partitions")
	}

	if j.output.Through != nil {
		refuse("needs a route with a single output", "use a route of its own for this output")
	}

	if j.output.DeadLetters() != nil {
		refuse("writes all records or none, so it has no use for a dlq", "remove the dlq")
	}

	j.addReason("When do readers see the rows?", "all at once", "at the end of the input; after a crash, the load starts again and nothing of it was visible")
}

// checkEgress refuses a source that forgets messages while the output holds them only in memory.
func (j *legJudge) checkEgress() {
	if j.source.SettlesEarly == "" || !j.sink.NonDurableEgress {
		return
	}

	output := j.output.Endpoint.Type
	j.conflicts = append(j.conflicts, fmt.Sprintf("%s cannot be used before %s: the input would forget a message that %s has not confirmed yet, and a crash would lose it (remove %s)",
		j.source.SettlesEarly, output, output, j.source.SettlesEarly))
}

// inSink reports whether the checkpoint record is stored in the sink.
func (j *legJudge) inSink() bool {
	return j.sink.Repeat == RepeatByTransaction && j.spec.Commit != CommitSeparate && j.spec.CheckpointStore == ""
}

// checkStore checks whether the position survives a crash.
func (j *legJudge) checkStore() {
	if j.source.Resume != ResumeAtPosition || j.inSink() {
		return
	}

	const question = "Does the stored position survive a crash?"
	scheme, _, _ := strings.Cut(j.spec.CheckpointStore, "://")
	if scheme == "memory" { // only in a Spec that wasn't decoded
		j.addReason(question, "no", "checkpoint_store: memory loses positions when the process ends")
		j.limitGuarantee(AtLeastOnce, "checkpoint_store: coordinator")
		return
	}

	scheme = cmp.Or(scheme, "coordinator")
	where := "in the " + scheme
	if j.spec.StoreLocality() == NodeLocal {
		where += " on the disk of one node, which alone can hold the partition"
	}

	j.addReason(question, "yes", where+", under the epoch of the partition")
}

func (j *legJudge) checkTransaction() {
	const question = "Are rows, position and fence one transaction?"
	if j.inSink() {
		j.addReason(question, "yes", j.sink.Why)
		return
	}

	if j.spec.Commit == CommitSeparate {
		j.addReason(question, "no", "commit: separate keeps the position elsewhere")
		j.limitGuarantee(AtLeastOnce, "commit: auto, without checkpoint_store")
		return
	}

	j.addReason(question, "no", "checkpoint_store keeps the position elsewhere")
	j.limitGuarantee(AtLeastOnce, "no checkpoint_store: the output then keeps the position itself")
}

func (j *legJudge) checkAppends() {
	if j.spec.SharedStorage {
		j.conflicts = append(j.conflicts, "only one node can append to a file: set name_by: source_position, or remove shared_storage")
	}

	j.addReason("Does the output remove duplicates of repeated writes?", "yes", j.sink.Why)
	j.addReason("Is a previous owner prevented from writing?", "yes", "the new owner locks the file and truncates it to the recorded end")
	j.conditions = append(j.conditions, "nobody else writes to the file, and its readers tolerate rows that are removed after a crash (part files avoid this)")
}

// checkDurability checks whether acknowledged writes survive a crash. If not, records that the
// position has passed can be lost.
func (j *legJudge) checkDurability() {
	const question = "Does an acknowledged write survive a crash of the output?"
	if j.sink.Durable {
		j.addReason(question, "yes", "")
		if j.sink.Condition != "" {
			j.conditions = append(j.conditions, j.sink.Condition)
		}

		return
	}

	j.addReason(question, "no", j.sink.Why)
	j.limitGuarantee(AtMostOnce, "an output with durable writes")
}

func (j *legJudge) checkBadRecords() {
	switch j.spec.OnError {
	case OnErrorDLQ:
		j.addReason("What happens to a record that cannot be processed?", "dead-lettered", "")
	case OnErrorDrop:
		//advice:none it explains what the route has set
		j.addReason("What happens to a record that cannot be processed?", "dropped", "on_error: drop counts it, and the guarantee does not include it")
	}
}
