package route

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// OutboxType is the delivery_mode with an outbox, and the name of the endpoint type that stores it.
// A route can't name that type itself.
const OutboxType = "shared_outbox"

// DrainerSuffix ends the name of the route that sends the messages of an outbox.
const DrainerSuffix = ".outbox"

// raiseByPositions is the advice for a route whose input has no positions.
const raiseByPositions = "an input that resumes at a position, such as kafka or file"

// OutboxSettings are the keys under outbox.
type OutboxSettings struct {
	URL       string        `yaml:"url" names:"url" doc:"The database: postgres://user:password@host:5432/database, mysql:// or mariadb:// in the same form, or sqlite:///path/file.db. The default is a SQLite file in the data directory, which ties the partitions to one node."`
	Table     string        `yaml:"table" default:"__mqb_outbox" doc:"The table of the messages. A second one has this name with _partitions. Both are created if they are missing, and routes can share them. The user needs SELECT, INSERT, UPDATE and DELETE on both."`
	Retention time.Duration `yaml:"retention" default:"1h" min:"1s" doc:"How long the id of a sent message stays. Within this time, the message is dropped if the input delivers it again."`
	MaxDepth  int64         `yaml:"max_depth" default:"10000" min:"1" doc:"Reading stops while this many messages of a partition wait. The last batch may exceed the number."`
}

// OutboxIdentity says how an outbox recognizes a message that it has stored before.
type OutboxIdentity int

const (
	// OutboxByNothing means that it stores each delivery.
	OutboxByNothing OutboxIdentity = iota
	// OutboxByPosition uses the number of the record in its partition.
	OutboxByPosition
	// OutboxByMessageID uses MessageIDKey, if the message has it.
	OutboxByMessageID
	// OutboxByOwnID uses the IDKey that a middleware has set, or else MessageIDKey.
	OutboxByOwnID
)

// Outbox joins the two routes that a route with delivery_mode: shared_outbox runs as. It is the
// config of the endpoint between them. Both routes have the same text, and the name selects the half.
type Outbox struct {
	OutboxSettings
	Identity OutboxIdentity
	// Intake has the name of the route. It reads the input and writes to the outbox. Drainer
	// reads the outbox and writes to the output.
	Intake, Drainer *Spec
	// ID tells the rows of this outbox from those of other routes and clusters. It is "" until Spec.BindOutbox.
	ID string
}

// OutboxChecker is the config that the type OutboxType makes.
type OutboxChecker interface {
	// CheckOutbox returns the mistakes in the settings. It doesn't connect.
	CheckOutbox(settings OutboxSettings) []error
}

// Location names the table without secrets.
func (o *Outbox) Location() string {
	if o.URL == "" {
		return "table " + o.Table + " of a SQLite file in the data directory"
	}

	return "table " + o.Table + " of " + MaskURL(o.URL)
}

// IsDrainer reports whether the route sends the messages of another route's outbox.
func (s *Spec) IsDrainer() bool { return s.Outbox != nil && s.Input.Type == OutboxType }

// DrainerUID returns a uid for the drainer of the route with this uid. unique must not contain a dash.
func DrainerUID(intakeUID, unique string) string { return intakeUID + "-" + unique }

// BindOutbox sets the id of the outbox, if there is one, from the uid of the stored route.
func (s *Spec) BindOutbox(uid string) {
	if s.IsDrainer() {
		uid = uid[:max(0, strings.LastIndexByte(uid, '-'))]
	}

	if s.Outbox != nil {
		s.Outbox.ID = uid
	}
}

// checkDeliveryMode checks the keys of an outbox. The default mode isn't stored, so that
// writing it down doesn't change a route.
func (d *decoder) checkDeliveryMode(n *node, keys *routeKeys) {
	settings := n.findEntry("outbox")
	if keys.DeliveryMode != OutboxType {
		n.takeEntry("delivery_mode")
		if settings != nil {
			d.failAt(settings.line, settings.col, "outbox", "needs delivery_mode: "+OutboxType, "add that key, or remove this one")
		}

		return
	}

	mode := n.findEntry("delivery_mode")
	refuse := func(problem, hint string) { d.failAt(mode.line, mode.col, "delivery_mode", problem, hint) }
	store, isBuilt := d.types.Endpoint(OutboxType)
	switch {
	case !isBuilt:
		refuse("this program has no store for an outbox", "build it with the built-in types")
	case strings.HasSuffix(d.route, DrainerSuffix):
		refuse("the name of a route with an outbox cannot end with "+DrainerSuffix, "rename the route")
	case len(d.route+DrainerSuffix) > MaxNameBytes:
		refuse(fmt.Sprintf("the name of a route with an outbox has at most %d bytes", MaxNameBytes-len(DrainerSuffix)), "rename the route")
	case keys.Outbox.URL == "" && keys.SharedStorage:
		refuse("the default outbox is in the data directory of one node, but shared_storage lets any node run the route", "set outbox: {url: postgres://…}")
	case settings != nil && len(d.errs) == 0 && !d.lacksVariable(settings.value):
		for _, err := range store.NewConfig().(OutboxChecker).CheckOutbox(keys.Outbox) {
			d.configError(settings, "outbox", err)
		}
	}
}

// splitRoute replaces the last route by its two halves, and checks them.
func (d *decoder) splitRoute(whole *Spec, settings OutboxSettings, output *entry) {
	mode := whole.source.findEntry("delivery_mode")
	intake, drainer := *whole, *whole
	outbox := &Outbox{OutboxSettings: settings, Identity: outboxIdentity(whole, d.types), Intake: &intake, Drainer: &drainer}
	store, _ := d.types.Endpoint(OutboxType)
	between := Endpoint{Type: OutboxType, Config: outbox, Where: d.locationOf(mode), source: mode.value}

	// Records that can't be read never reach the drainer, so the intake uses the dlq too.
	intake.Output, intake.Commit = between, CommitAuto
	intake.Output.sink, intake.Output.sendsTo = store.Sink(outbox), &drainer
	for _, m := range whole.Output.Middlewares {
		if _, isDLQ := m.Config.(DeadLetterer); isDLQ {
			intake.Output.Middlewares = append(intake.Output.Middlewares, m)
		}
	}

	// An empty outbox isn't the end, since the intake may still read.
	drainer.Name, drainer.Input, drainer.Partitions, drainer.ExitOnEmpty = whole.Name+DrainerSuffix, between, 1, false
	drainer.CheckpointStore, drainer.hasLocalStore = "", false

	d.chooseParts(&intake)
	d.chooseParts(&drainer)
	if d.checkDrainedOutputs(whole, &drainer, output) {
		d.checkOutputs(&intake, output)
		d.checkOutputs(&drainer, output)
	}

	if intake.Output.sink.Locality == NodeLocal && !whole.SharedStorage {
		d.warnings = append(d.warnings, fmt.Sprintf("%s: route %s: the outbox is %s, so its partitions and waiting messages stay on one node (to share it, set outbox: {url: postgres://…})",
			between.Where, whole.Name, outbox.Location()))
	}

	intake.Outbox, drainer.Outbox = outbox, outbox
	if whole.secrets != nil {
		whole.secrets.decoded = []*Spec{&intake, &drainer}
	}

	d.routes = append(d.routes[:len(d.routes)-1], &intake, &drainer)
}

// checkDrainedOutputs refuses the outputs that need the input itself. It reports whether there are none.
func (d *decoder) checkDrainedOutputs(whole, drainer *Spec, output *entry) bool {
	before := len(d.errs)
	for _, leg := range drainer.Outputs() {
		d.refuseLoop(whole, leg, output)

		problem := ""
		switch sink := leg.Endpoint.sink; {
		case sink.Replies:
			problem = leg.Endpoint.Type + " answers the caller, who doesn't wait for the outbox"
		case sink.Load:
			problem = "load_mode reads the input again after a crash, which an outbox cannot"
		case sink.Repeat == RepeatByName:
			problem = "parts are named by positions, and an outbox has none"
		default:
			continue
		}

		d.failAt(output.line, output.col, "output", "cannot be used with delivery_mode: "+OutboxType+": "+problem, "remove delivery_mode")
	}

	return len(d.errs) == before
}

// checkDrainerNames refuses a route with the name of another route's drainer.
func (d *decoder) checkDrainerNames(routes *node) {
	for _, spec := range d.routes {
		if !spec.IsDrainer() {
			continue
		}

		if e := routes.findEntry(spec.Name); e != nil {
			d.failAt(e.line, e.col, e.key, "is the name of the drainer of route "+spec.Outbox.Intake.Name, "rename one of the routes")
		}
	}
}

// writtenName returns the name that a stored route has in its file. A drainer has that of its intake.
func writtenName(name string, root *node) string {
	if mode := root.findEntry("delivery_mode"); mode == nil || mode.value.text != OutboxType {
		return name
	}

	return strings.TrimSuffix(name, DrainerSuffix)
}

// outboxIdentity returns what stays the same when a message is delivered again, and differs between
// messages. If in doubt it is nothing, since a wrong match would lose a message.
func outboxIdentity(spec *Spec, types Types) OutboxIdentity {
	input, _ := types.Endpoint(spec.Input.Type)
	source, stages := input.Source(spec.Input.Config), stagesBefore(spec, nil, types)
	switch {
	case slices.ContainsFunc(stages, stage.losesIDs):
		return OutboxByNothing
	case source.Resume != ResumeAtPosition && slices.ContainsFunc(stages, func(s stage) bool { return s.SetsID }):
		return OutboxByOwnID
	case source.Resume != ResumeAtPosition:
		return OutboxByMessageID
	case source.StableIdentity && !source.CountsRows && !source.Mutable:
		return OutboxByPosition
	}

	return OutboxByNothing
}

// infer rates the whole way of a message: into the outbox, and from there to the outputs.
func (o *Outbox) infer(types Types) Inference {
	intake, drainer := *o.Intake, *o.Drainer
	intake.Outbox, drainer.Outbox = nil, nil

	inputTypes := types
	if o.Identity == OutboxByOwnID {
		inputTypes = identifiedInput{types, intake.Input.Type}
	}

	stored, sent := Infer(&intake, inputTypes), Infer(&drainer, types)
	in := Inference{Conflicts: slices.Concat(stored.Conflicts, sent.Conflicts), Branches: sent.Branches}
	if len(stored.Legs) == 0 || len(sent.Legs) == 0 {
		in.Guarantee = AtMostOnce
		return in
	}

	in.Steps = slices.Concat(stored.Steps, sent.Steps[1:])
	in.addLeg(o.describeIntake(stored.Legs[0], types))
	for _, letters := range stored.Legs[1:] {
		letters.Name = "input " + letters.Name
		in.addLeg(letters)
	}

	for _, leg := range sent.Legs {
		// Another input wouldn't help: the outputs get their messages from the outbox.
		if rest, isAboutInput := strings.CutPrefix(leg.Raise, raiseByPositions); isAboutInput {
			leg.Raise = cmp.Or(strings.TrimPrefix(rest, ", and "), "an output that stores the ids of messages, such as sqlx")
		}

		in.addLeg(leg)
	}

	return in
}

// describeIntake adds what only an outbox has to the promise of the intake's output.
func (o *Outbox) describeIntake(leg LegPromise, types Types) LegPromise {
	leg.Name = "outbox"
	leg.Reasons = append(leg.Reasons,
		Reason{"When is the input settled?", "once the message is in the outbox", o.Location()},
		Reason{"Who sends it?", "the route " + o.Drainer.Name, "one fenced drainer for each partition, in order"})

	if o.Intake.Output.sink.Locality == NodeLocal && !o.Intake.SharedStorage {
		leg.Conditions = append(leg.Conditions, "the node with the outbox keeps its disk and runs: no other node can hold the partitions (outbox: {url: postgres://…} shares it)")
	}

	input, _ := types.Endpoint(o.Intake.Input.Type)
	switch source := input.Source(o.Intake.Input.Config); {
	case source.StableIdentity || source.Resume != ResumeByRedelivery:
	case o.Identity == OutboxByOwnID:
		leg.Conditions = append(leg.Conditions, "each message has the fields that its id is made of")
	case o.Identity == OutboxByMessageID:
		leg.Raise = "the step id on the input, with an id that each message has"
	}

	return leg
}

// identifiedInput are types in which one input has stable ids, because a middleware sets them.
type identifiedInput struct {
	Types
	name string
}

func (t identifiedInput) Endpoint(name string) (EndpointType, bool) {
	endpoint, ok := t.Types.Endpoint(name)
	if declared := endpoint.Source; name == t.name && declared != nil {
		endpoint.Source = func(config any) SourceCapabilities {
			source := declared(config)
			source.StableIdentity = true
			return source
		}
	}

	return endpoint, ok
}
