// Package copycmd is the command mqbctl copy.
package copycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/goccy/go-yaml"
	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/run"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/stateformat"
	"github.com/mqbridge/mqb/internal/step/codestep"
	"github.com/mqbridge/mqb/route"
)

type copyOptions struct {
	run.Options
	from, to    string
	drain       bool
	drainGiven  bool
	wait        time.Duration
	giveUpAfter time.Duration
	limit       int64
	times       Times
	filter      string
	query       string
	overwrite   bool
	resume      bool
	noResume    bool
	concurrency int
	batchSize   int
	verbose     int
	printConfig bool
	existing    string
	appendTo    bool
	onError     string
	filterMode  string
	isFaithful  bool
	deadLetters string
	strict      bool
	readsQueue  bool // the source keeps the messages that were not acknowledged
	// resumesItself: the output needs the state of the last copy to recognize what a queue repeats.
	// Files are excluded, because resuming cuts off what others have appended.
	resumesItself bool
	createsTable  bool
}

// Command returns mqbctl copy.
func Command(c *cli.App) *cobra.Command {
	var o copyOptions
	cmd := &cobra.Command{
		Use:   "copy SRC DST",
		Short: "Copy records from one system to another",
		Long: `Copy records from one system to another, without a configuration file or a cluster.

SRC and DST are paths or URIs. The scheme selects the endpoint:

  orders.csv, data/*.jsonl.gz            files; - is standard input or output
                                         (file:-?format=csv sets its format)
  out/                                   a directory of immutable part files
  s3://bucket/prefix, gs://bucket/prefix objects; also az://container/prefix?account=a
  kafka://broker:9092/topic?group_id=g   separate brokers with commas
  nats://host:4222/subject?stream=s      JetStream
  amqp://user:pw@host?queue=q            RabbitMQ; amqps:// for TLS
  mqtt://host:1883/topic                 mqtts:// for TLS
  redis://host:6379?stream=s             Redis Streams; rediss:// for TLS
  sqs://HOST/ACCOUNT/QUEUE, sns:ARN      Amazon SQS and SNS
  ibmmq://host:5672/queue                IBM MQ, through its AMQP channel
  zeromq://host:5555                     push or pull
  postgres://user:pw@host/db?table=t     also mysql://, or sqlx:?url=postgres://…
  static:text, memory:topic, null:

Query parameters set keys of the endpoint's configuration, for example format=csv. Use
"csv.separator=;" for a nested key, and {…} or […] for JSON. A database's URL keeps
parameters that are not such keys; other endpoints refuse them. Values are
percent-decoded. Write ${NAME} for a variable, to keep passwords off the command line.

The name of a file sets its format. Files named .csv or .tsv are CSV, with the separator
that the header uses. In other files, each line is a record. In a JSON array, each
element is a record, except in .jsonl files. Files named .gz, .zst or .lz4 are compressed.
Text is UTF-8, or UTF-16 with a byte order mark. For another encoding, write
'orders.csv?encoding=windows-1252'.

Files named .parquet or .avro have those formats. Types come from the input, or from
'out.parquet?schema={"id":"int64"}'. For a directory, write 'out/?format=parquet'.

If DST is one file, the files of a pattern are read in the order of their names.

--query copies the result of a SELECT, in a read-only transaction. It needs no table or
cursor_column. To resume, the query runs again, and must begin with the same rows.
With --query, --memory is 48MiB unless you set it.

--overwrite replaces a file only when the new one is complete. After a failure, the old
file is unchanged, and the next copy starts at the beginning.

Steps run from left to right: 'orders.csv|filter?amount > 10|limiter?messages_per_second=5'.

DST can have several outputs, each of which is a URI. Write %26 for & and %7C for | in them:

  fanout:?to=URI&to=URI&mirror=URI             all; a mirror discards what it refuses
  switch:?when=EXPRESSION&to=URI&default=URI   the first one that matches
  switch:?metadata_key=KEY&case.VALUE=URI      the one for the metadata
  request:?to=URI&forward_to=URI               a service, and where its answers go

A copy of files ends at the end of the input. Other inputs, such as Kafka, are followed
until you interrupt the copy. With --drain, it ends after the records that exist now. A
copy that ends by itself starts at the beginning, or at the committed offsets of a Kafka
group_id. A copy that follows its input starts where the endpoint does by default.

--since and --until select a range of time: --since is inclusive, and --until is exclusive.
Write 2026-03-01T14:30:00+01:00, a date, or a duration ago such as 90m or 7d. A time
without a zone is in UTC. They work for Kafka, NATS streams, Redis streams with no_group,
tables whose cursor_column is a time, changes of MongoDB, and object stores. A log is
copied from its first record at or after --since, up to its first one at or after --until.
So is a backup in an object store, with --faithful. --resume keeps the times of the first run.

A copy from a queue, a Redis group or an MQTT session gets the messages that wait there.
With the same SRC, DST, --filter and --data-dir, the next copy is the same consumer. It
resumes an interrupted copy by itself, unless DST is a file.

To continue an interrupted copy, run it again with --resume. That also copies what was
added since. To start at the beginning, use --no-resume. SRC, DST and --filter must be the
same. mqbctl checkpoint show SRC DST shows the position. A copy appends to an existing
file that mqb did not write.

The summary goes to standard output, or to standard error if DST is standard output. All
other messages go to standard error. The exit code is 1 if a record was not delivered.`,
		Example: `  mqbctl copy orders.csv orders.jsonl.zst
  mqbctl copy 'kafka://localhost:9092/orders' 'orders-${partition}.jsonl' --drain --filter 'amount > 100'
  mqbctl copy orders.csv 'postgres://app:${PGPASSWORD}@localhost/shop?table=orders&columns=auto&key=id'
  mqbctl copy orders.csv 'postgres://localhost/shop?table=orders&columns=auto' --dlq rejected.jsonl
  mqbctl copy 'kafka://localhost:9092/orders' march.jsonl --since 2026-03-01 --until 2026-04-01
  mqbctl copy 'months/*.csv' year.parquet
  mqbctl copy postgres://localhost/shop report.parquet --query 'select * from orders' --overwrite
  mqbctl copy orders.csv out/ --print-config`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			o.drainGiven = cmd.Flags().Changed("drain")
			if err := o.parseArguments(args); err != nil {
				return err
			}

			if cmd.Flags().Changed("query") {
				if err := o.addQuery(cmd.Flags()); err != nil {
					return err
				}
			}

			return runCopy(cmd.Context(), c, o)
		},
	}
	o.AddFlags(cmd)
	o.addCreateFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&o.from, "from", "", "SRC")
	f.StringVar(&o.to, "to", "", "DST")
	f.BoolVar(&o.drain, "drain", false, "end at the current end of the input; the default for files (use --drain=false to follow them)")
	f.DurationVar(&o.wait, "wait", 0, "end when no record arrives for this long")
	f.Int64Var(&o.limit, "limit", 0, "end after `n` records; 0 is no limit")
	f.Var(&o.times.Since, "since", "start with the records at this time: "+catalog.TimeForms)
	f.Var(&o.times.Until, "until", "end before the records at this time; implies --drain")
	f.StringVar(&o.filter, "filter", "", "copy only records that match this `expression`")
	f.StringVar(&o.query, "query", "", "copy the result of this `SELECT` from PostgreSQL, MySQL, MariaDB or SQLite")
	f.BoolVar(&o.overwrite, "overwrite", false, "replace the file DST when the new one is complete")
	f.BoolVar(&o.resume, "resume", false, "continue where the last copy with the same SRC, DST and --filter ended")
	f.BoolVar(&o.noResume, "no-resume", false, "start at the beginning, even if an earlier copy can be continued")
	f.StringVar(&o.existing, "existing-parts", "fail", "if another copy wrote DST: `fail`, or skip to append to the file or add parts")
	_ = f.MarkHidden("existing-parts") // --append is its short form
	f.BoolVar(&o.appendTo, "append", false, "if another copy wrote DST: append to a file, or skip the records that a directory of parts already has")
	f.StringVar(&o.deadLetters, "dlq", "", "`DST` for records that fail, with the reason; without it, the first failure stops the copy")
	f.StringVar(&o.filterMode, "filter-mode", "", "filter_mode for captured changes: the `mode` mirror deletes rows that stop matching, and select keeps them")
	f.BoolVar(&o.isFaithful, "faithful", false, "between brokers, or to and from a backup, keep keys, times, properties and the types of headers, and add nothing")
	f.StringVar(&o.onError, "on-error", "", "`action` for a record that fails if there is no --dlq: stop (default) or drop")
	f.BoolVar(&o.strict, "strict", false, "refuse records whose fields don't match the columns, instead of dropping fields")
	f.IntVar(&o.concurrency, "concurrency", 4, "number of workers for the steps; records keep their order")
	f.IntVar(&o.batchSize, "batch-size", 1024, "maximum number of records in a batch")
	f.CountVarP(&o.verbose, "verbose", "v", "write log messages; repeat it for debug messages")
	f.BoolVar(&o.printConfig, "print-config", false, "print the configuration as YAML, with masked secrets, and copy nothing")
	f.DurationVar(&o.ConnectTimeout, "connect-timeout", 5*time.Second, "give up if a system is unreachable for this long before anything was delivered")
	f.DurationVar(&o.giveUpAfter, "give-up-after", 0, "give up if a busy service, which answers 429 or 503, accepts nothing for at least this long; by default the copy waits")
	return cmd
}

func usageError(format string, args ...any) error {
	return &api.Error{Message: fmt.Sprintf(format, args...), Code: api.CodeUsage, Hint: "see mqbctl help copy"}
}

// parseArguments takes SRC and DST from flags or arguments, and checks the options.
func (o *copyOptions) parseArguments(args []string) error {
	for _, side := range []*string{&o.from, &o.to} {
		if *side == "" && len(args) > 0 {
			*side, args = args[0], args[1:]
		}
	}

	switch {
	case o.from == "" || o.to == "":
		return usageError("copy needs a source and a destination")
	case len(args) > 0:
		return &api.Error{
			Message: "unexpected argument " + route.MaskURL(args[0]), Code: api.CodeUsage,
			Hint: "quote patterns, so that the shell does not expand them: mqbctl copy 'data/*.csv' out/",
		}
	case o.deadLetters == o.to:
		return usageError("--dlq and DST must differ")
	case o.resume && o.noResume:
		//advice:none it names the flags that were given
		return usageError("--resume and --no-resume exclude each other")
	case o.limit < 0:
		return usageError("--limit must not be negative")
	case o.wait < 0:
		return usageError("--wait must not be negative")
	case o.wait > 0 && o.drainGiven && !o.drain:
		return usageError("--wait and --drain=false exclude each other")
	}

	return nil
}

func runCopy(ctx context.Context, c *cli.App, o copyOptions) error {
	registry := builtin.Registry()
	id, stateDir := datadir.FindCopy(o.DataDir, o.from, o.to, o.filter)
	spec, err := o.buildSpec(id, registry)
	if err != nil {
		return catalog.AsInvalid(err)
	}

	if err := o.prepareTimes(registry, spec, stateDir); err != nil {
		return hideRouteName(err, id)
	}

	t, _ := registry.Endpoint(spec.Input.Type)
	why, err := o.fitToSource(spec, t.Source(spec.Input.Config))
	if err != nil {
		return err
	}

	if err := o.checkOverwrite(spec, t.Source(spec.Input.Config)); err != nil {
		return err
	}

	if o.printConfig {
		return printConfig(c, spec, o)
	}

	root := o.DataDir
	info, err := os.Stat(root)
	if err == nil && !info.IsDir() {
		return &api.Error{Message: "--data-dir: " + root + " is not a directory", Code: api.CodeUsage}
	}

	keepRoot := err == nil && root != datadir.Default // the user made it
	o.DataDir = stateDir
	if err := checkCopyFile(spec, o.to); err != nil {
		return err
	}

	if err := datadir.CheckCopyFormat(ctx, root, id); err != nil {
		return err
	}

	if o.overwrite {
		defer removeEmptyRoot(root, keepRoot)
		return hideRouteName(runOverwrite(ctx, c, o, spec, registry, root), id)
	}

	began, finished := datadir.HasState(o.DataDir), datadir.IsFinished(o.DataDir)
	keepsState := o.resume
	if o.readsQueue {
		if registry, err = datadir.WithConsumerID(registry, o.DataDir, o.noResume); err != nil {
			return fmt.Errorf("--data-dir: %w", err)
		}
	}

	switch {
	case o.resumesItself:
		o.resume = o.resume || began && !finished
	case o.resume && !began:
		fmt.Fprintln(c.Err, "nothing to resume: no interrupted copy has the same SRC, DST and --filter, so this one starts at the beginning; the state of this copy is in", o.DataDir)
	case began && !finished && !o.resume && !o.noResume && why == "" && keepsRecords(spec.Output):
		return &api.Error{
			Message: "an earlier copy with the same SRC, DST and --filter did not finish", Code: api.CodeRefused,
			Hint: remedy.CopyUnfinished(spec, "continue it with --resume"),
		}
	case o.resume || o.verbose > 0:
		fmt.Fprintln(c.Err, "the state of this copy is in", o.DataDir)
	}

	if err := datadir.CancelExpiry(o.DataDir); err != nil && began {
		return err
	}

	j := copyJob(c, o, spec, registry, why == "")
	moved, err := run.Execute(ctx, c, j)
	if errors.As(err, new(*stateformat.TooNewError)) && began {
		return hideRouteName(err, id) // and keep the state
	}

	if o.createsTable && err == nil && !moved && !o.resume {
		fmt.Fprintln(c.Err, "note: SRC has no records, so --create has created no table")
	}

	if e := api.AsError(err); err != nil && o.resume && began && e.Hint == "" {
		e.Hint = j.Resume // this attempt read nothing, and the position is still there
		err = e
	}

	// After --limit or --wait, a queue may still deliver messages that an earlier run has written.
	mayRepeat := o.resumesItself && (o.limit > 0 || o.wait > 0)
	ended := err == nil && !o.Follow
	complete := ended && !mayRepeat
	if ended {
		datadir.ForgetOldCopies(context.WithoutCancel(ctx), root, time.Now())
	}

	if ended && o.limit == 0 && o.wait == 0 {
		if err := o.times.finish(o.DataDir); err != nil {
			fmt.Fprintln(c.Err, "warning:", err)
		}
	}

	// Even without records, a resumable copy has an earlier position, or has stored where it began.
	hasPosition := moved || o.resume && (began || err == nil)
	inDestination := datadir.KeepsPosition(spec, registry)
	switch {
	case ended && inDestination && why == "" && !o.noResume:
		// For a week, --resume can copy what was added since.
		if err := datadir.StartExpiry(o.DataDir, complete); err != nil {
			fmt.Fprintln(c.Err, "warning:", err)
		}
	case !hasPosition || complete && !keepsState:
		// A copy that is complete or never started needs no state.
		if err := removeState(ctx, o.DataDir, id, inDestination && (moved || complete)); err != nil {
			fmt.Fprintln(c.Err, "warning:", err)
		} else {
			removeEmptyRoot(root, keepRoot)
		}
	}

	return hideRouteName(err, id)
}

func copyJob(c *cli.App, o copyOptions, spec *route.Spec, registry *connectors.Registry, canResume bool) run.Job {
	id := spec.Name
	j := run.Job{Name: id, Text: []byte(spec.Normalized()), Options: o.Options, Registry: registry, Fresh: !o.resume, Hidden: "route " + id + " "}
	if o.resumesItself {
		j.Resume = remedy.QueueCopyUnfinished() + "; the state of this copy is in " + o.DataDir
	} else if canResume {
		j.Resume = "run the same command with --resume to continue; the state of this copy is in " + o.DataDir
	}

	if !o.Follow {
		b := NewBounds(o.limit, o.wait, o.drain)
		j.Registry = registry.WithSources(b.WrapSource)
	}

	if j.Unbounded, j.SurveyRecords = registry, math.MaxInt64; o.limit > 0 {
		j.SurveyRecords = o.limit
	}

	j.OnApplied = func() error { return o.times.Save(o.DataDir) }
	if o.times.isSet() {
		j.Registry = j.Registry.WithSources(o.times.wrapSource)
		j.Unbounded = registry.WithSources(o.times.wrapSource)
		fmt.Fprintln(c.Err, o.times.describe(time.Now()))
	}

	for _, leg := range spec.Outputs() {
		if f, ok := leg.Endpoint.Config.(*file.Config); ok && f.Stdout() {
			j.Summary = c.Err
		}
	}

	if o.resume {
		// Source and destination are the same, so the position is valid after any change.
		j.Options.Position = string(catalog.PositionKeep)
	}

	// Suggest a look at one record only if that takes nothing from a server.
	if source := registry.DeclaredInput(spec).Source; source.EndsItself && source.Locality == route.NodeLocal && source.Resume == route.ResumeAtPosition && o.filter != "" {
		j.Sample = fmt.Sprintf("mqbctl copy '%s' - --limit 1", route.MaskURL(o.from))
	}

	return j
}

// fitToSource decides whether the copy ends or follows its source. why is the reason that it can't
// be resumed, or "".
func (o *copyOptions) fitToSource(spec *route.Spec, source route.SourceCapabilities) (why string, err error) {
	o.readsQueue = source.Resume == route.ResumeByRedelivery && !source.Callers
	o.resumesItself = o.readsQueue && !o.noResume && !slices.ContainsFunc(spec.Outputs(), writesLocalPath)
	if source.Resume != route.ResumeAtPosition && !o.readsQueue {
		why = cmp.Or(source.Why, spec.Input.Type+" has no position to resume from")
	}

	if o.resume && why != "" {
		return "", &api.Error{Message: "--resume: " + why, Code: api.CodeRefused}
	}

	isLoad := spec.ExitOnEmpty && o.limit == 0 && o.wait == 0
	switch {
	case !o.drainGiven:
		o.drain = source.EndsItself || isLoad || o.times.Until.IsSet()
	case !o.drain && isLoad:
		return "", usageError("load_mode commits the load when the input ends, so it excludes --drain=false")
	}

	o.Follow = !o.drain && o.limit == 0 && o.wait == 0
	switch {
	case o.verbose > 0:
		o.LogLevel = [...]string{"info", "debug"}[min(o.verbose, 2)-1]
	case !o.Follow:
		o.LogLevel = "off" // the final error says what stopped a copy that ends
	}

	return why, nil
}

// removeState removes the local state of a copy and, if it is there, the position in the
// destination.
func removeState(ctx context.Context, dir, id string, inDestination bool) error {
	if inDestination {
		return datadir.ForgetCopy(context.WithoutCancel(ctx), dir, id)
	}

	return os.RemoveAll(dir)
}

// removeEmptyRoot removes the directories above the state of a copy.
func removeEmptyRoot(root string, keepRoot bool) {
	if os.Remove(filepath.Join(root, datadir.CopiesDir)) == nil && !keepRoot {
		_ = os.Remove(root) // fails unless it is empty
	}
}

// checkCopyFile refuses a directory as the output file.
func checkCopyFile(spec *route.Spec, to string) error {
	f, ok := spec.Output.Config.(*file.Config)
	if !ok || f.NameBy == "source_position" {
		return nil
	}

	if info, err := os.Stat(f.Path); err == nil && info.IsDir() {
		return usageError("%s is a directory: write %s/ to create part files in it", to, to)
	}

	return nil
}

// writesLocalPath reports whether the output is a path on this machine, which the user may replace between two copies.
func writesLocalPath(leg route.OutputLeg) bool {
	sink := leg.Endpoint.SinkCapabilities()
	return sink.OneWriter && sink.Locality == route.NodeLocal
}

// keepsRecords reports whether an output still has the records of an earlier copy. A copy
// must not repeat those unless the user asks for it (invariant 9).
func keepsRecords(e route.Endpoint) bool {
	sink := e.SinkCapabilities()
	return !sink.Discards && !sink.Transient
}

// buildSpec returns the copy as a route.
func (o *copyOptions) buildSpec(id string, types route.Types) (*route.Spec, error) {
	keys := map[string]string{
		"concurrency": strconv.Itoa(o.concurrency), "batch_size": strconv.Itoa(o.batchSize), "existing_parts": o.existing,
	}
	if o.appendTo {
		keys["existing_parts"] = "skip"
	}

	if o.filterMode != "" {
		keys["filter_mode"] = o.filterMode
	}

	if o.isFaithful {
		keys["faithful_copy"] = "true"
	}

	if o.onError != "" {
		keys["on_error"] = o.onError
	}

	if o.giveUpAfter != 0 {
		keys["give_up_after"] = o.giveUpAfter.String()
	}

	if loadMode.MatchString(o.to) {
		keys["exit_on_empty"] = "true"
	}

	return route.Copy{
		Name: id, Source: o.from, Destination: o.to, Filter: o.filter, DeadLetters: o.deadLetters, Strict: o.strict, Create: o.createsTable, LookupEnv: codestep.Beside("-").LookupEnv, Keys: keys,
	}.Spec(types)
}

// loadMode finds a destination that gets all rows at the end of the input.
var loadMode = regexp.MustCompile(`[?&]load_mode=(atomic_append|replace)\b`)

// hideRouteName removes the generated route name of a copy from an error, since the user does
// not know it. Commands keep the name, because they need it.
func hideRouteName(err error, id string) error {
	if err == nil {
		return nil
	}

	e := *api.AsError(err)
	mention := regexp.MustCompile("`mqbctl [^`]+`|route " + id + ":? |" + id + " ")
	hide := func(text string) string {
		return mention.ReplaceAllStringFunc(text, func(found string) string {
			if found[0] == '`' {
				return found
			}

			return ""
		})
	}
	e.Message, e.Details = hide(e.Message), lists.Map(e.Details, hide)

	return &e
}

// printConfig writes the copy as a configuration file for run and apply.
func printConfig(c *cli.App, spec *route.Spec, o copyOptions) error {
	text := spec.Masked()
	if !spec.ExitOnEmpty && (o.drain || o.limit > 0 || o.wait > 0) {
		text += "exit_on_empty: true\n"
	}

	if c.Format == "json" {
		var v map[string]any
		if err := yaml.Unmarshal([]byte(text), &v); err != nil {
			return err
		}

		return c.Print(map[string]any{"routes": map[string]any{spec.Name: v}}, nil)
	}

	fmt.Fprintf(c.Out, "routes:\n  %s:\n", spec.Name)
	for line := range strings.Lines(text) {
		if _, err := io.WriteString(c.Out, "    "+line); err != nil {
			return err
		}
	}

	if strings.Contains(text, route.Mask) {
		fmt.Fprintf(c.Err, "secrets are masked: replace each %s with a variable such as ${PASSWORD}\n", route.Mask)
	}

	if o.limit > 0 || o.wait > 0 {
		fmt.Fprintln(c.Err, "the configuration leaves out --limit and --wait, which only copy has")
	}

	if o.overwrite {
		//advice:none it names a flag that was given
		fmt.Fprintln(c.Err, "the configuration leaves out --overwrite, which only copy has")
	}

	if o.times.isSet() {
		fmt.Fprintln(c.Err, "the configuration leaves out --since and --until: start it with --position TIME")
	}

	return nil
}
