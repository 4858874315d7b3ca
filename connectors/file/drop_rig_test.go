package file

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file/internal/filesource"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// dropKinds are the extensions of the files that a dropFolder can get.
var dropKinds = []string{"txt", "csv", "csv.gz", "avro", "parquet"}

// dropFolder is a folder with one name, and the checkpoint record and output of its partition.
type dropFolder struct {
	*testing.T
	kind, dir, name string
	cfg             Config
	spec            route.Spec
	now             time.Time
	hidesWriters    bool                  // as the kernel does if the files are another user's
	carryover       *connectors.Carryover // of the node
	warnings        []string              // that are events too

	record checkpoint.Record
	loaded []droppedRow
}

type droppedRow struct {
	ordinal int64
	value   string
}

func newDropFolder(t *testing.T, kind string, cfg Config) *dropFolder {
	d := &dropFolder{T: t, kind: kind, dir: filepath.Join(t.TempDir(), "in"), cfg: cfg, spec: route.Spec{BatchSize: 2}}
	d.name, d.cfg.Path = filepath.Join(d.dir, "stock."+kind), filepath.Join(d.dir, "*."+kind)
	must(t, os.Mkdir(d.dir, 0o700))

	switch d.cfg.Format = strings.TrimSuffix(kind, ".gz"); d.cfg.Format {
	case "txt":
		d.cfg.Format = format.Raw
	case format.CSV:
		d.cfg.CSV.Header = true
	}

	return d
}

// content returns a file with a row for each value.
func (d *dropFolder) content(values ...string) string {
	var rows []string
	for _, value := range values {
		if d.cfg.IsTyped() {
			value = `{"v":"` + value + `"}`
		}

		rows = append(rows, value+"\n")
	}

	switch text := strings.Join(rows, ""); d.kind {
	case "txt":
		return text
	case "csv":
		return "v\n" + text
	case "csv.gz":
		return string(pack(d, compress.Gzip, "v\n"+text))
	}

	if len(rows) == 0 { // the header of Avro ends with the marker that also ends each block
		file := d.content("x")
		return file[:strings.Index(file, file[len(file)-16:])+16]
	}

	return encodeTyped(d.T, d.kind, rows...)
}

// send writes a file in place, so that it may get the inode of the last one.
func (d *dropFolder) send(values ...string) {
	d.Helper()
	d.awaitTick()
	must(d, os.WriteFile(d.name, []byte(d.content(values...)), 0o600))
}

// awaitTick returns when the clock of the file system has moved.
func (d *dropFolder) awaitTick() {
	probe := filepath.Join(d.dir, "..", "probe")
	for first := (time.Time{}); ; {
		write(d, probe, "x")
		info, err := os.Stat(probe)
		if must(d, err); first.IsZero() {
			first = info.ModTime()
		} else if info.ModTime().After(first) {
			return
		}
	}
}

func (d *dropFolder) source() *filesource.Source {
	source, err := filesource.New(&d.cfg, connectors.Site{Spec: &d.spec, Env: connectors.Env{Node: "n1", Budget: message.NewBudget(64 << 20)}})
	must(d, err)

	files := source.(*filesource.Source)
	findWriter := files.FindWriter
	files.QuietPeriod, files.Now = time.Microsecond, func() time.Time { return d.now }
	files.FindWriter = func(f *os.File, path string) filesource.Writer {
		switch {
		case d.hidesWriters:
			return filesource.WriterUnknown
		case findWriter(f, path) == filesource.WriterActive:
			return filesource.WriterActive
		}

		return filesource.WriterNone // on any file system
	}

	return files
}

// warned counts the warnings with a text.
func (d *dropFolder) warned(text string) (count int) {
	for _, warning := range d.warnings {
		if strings.Contains(warning, text) {
			count++
		}
	}

	return count
}

// commitInTransactions gives the route an output that declares transactions.
func (d *dropFolder) commitInTransactions() {
	table := Type()
	table.Name, table.Sink = "table", func(any) route.SinkCapabilities {
		return route.SinkCapabilities{Repeat: route.RepeatByTransaction, Durable: true}
	}

	types := connectors.NewRegistry([]connectors.Type{Type(), table}, nil)
	spec, err := route.DecodeRoute("r", "input: {file: {path: a}}\noutput: {table: {path: b}}\n", types)
	must(d, err)
	d.spec.Output = spec.Output
}

func (d *dropFolder) partition() connectors.Partition {
	return d.source().NewPartition(filepath.Base(d.name))
}

func (d *dropFolder) stamp() string {
	stamp, err := d.source().Stamp(d.partition())
	must(d, err)
	return stamp
}

func (d *dropFolder) isListed() bool {
	partitions, err := d.source().Partitions(d.Context())
	must(d, err)
	return len(partitions) > 0
}

// filesBelow returns the content of each file below dir, also of hidden ones.
func filesBelow(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	must(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			var content []byte
			content, err = os.ReadFile(path)
			files[path[len(dir)+1:]] = string(content)
		}

		return err
	}))

	return files
}

func (d *dropFolder) wantFiles(count int) {
	d.Helper()
	if files := filesBelow(d.T, d.dir); len(files) != count {
		d.Fatalf("the folder has %q, want %d files", files, count)
	}
}

func (d *dropFolder) wantLoaded(want ...string) {
	d.Helper()
	var got []string
	for i, row := range d.loaded {
		if got = append(got, row.value); i > 0 && row.ordinal <= d.loaded[i-1].ordinal {
			d.Fatalf("the numbers don't rise: %v", d.loaded)
		}
	}

	if !slices.Equal(got, want) {
		d.Fatalf("loaded %q, want %q", got, want)
	}
}

// dropRun does what the pipeline does with a reader, one step at a time.
type dropRun struct {
	*dropFolder
	reader  connectors.Reader
	gate    func() error
	durable message.Position
	pending []pendingRows
}

// pendingRows are read, but not committed.
type pendingRows struct {
	rows []droppedRow
	end  message.Position
}

func (d *dropFolder) claim() *dropRun {
	d.Helper()
	return d.claimFrom(d.source())
}

func (d *dropFolder) claimFrom(source *filesource.Source) *dropRun {
	d.Helper()
	identity, err := source.Identify(d.Context(), d.partition(), d.record.Source)
	must(d, err)

	d.record.Source = identity
	r := &dropRun{dropFolder: d, gate: func() error { return nil }, durable: d.record.Position}
	log := logging.Observe(slog.NewTextHandler(io.Discard, nil), logging.Event, func(text string) { d.warnings = append(d.warnings, text) })
	r.reader, err = source.Open(d.Context(), connectors.Claim{
		Partition: d.partition(), Key: "stock", Record: d.record, Gate: func() error { return r.gate() }, Carryover: d.carryover, Log: slog.New(log),
	})
	must(d, err)
	d.Cleanup(r.close)

	return r
}

func (r *dropRun) close() { must(r, r.reader.Close()) }

// read reads a batch. Each row can be committed by itself, as at the end of a part.
func (r *dropRun) read(ctx context.Context) error {
	batch, err := r.reader.Read(ctx)
	if err != nil {
		return err
	}
	defer batch.Release()

	for i := range batch.Len() {
		value := strings.TrimSuffix(strings.TrimPrefix(string(batch.Payload(i)), `{"v":"`), `"}`)
		r.pending = append(r.pending, pendingRows{[]droppedRow{{batch.Msg(i).Ordinal, value}}, batch.Positions.After(batch.Msg(i))})
	}

	if batch.Len() == 0 {
		r.pending = append(r.pending, pendingRows{end: batch.End})
	}

	return nil
}

// commit commits the first n pending positions.
func (r *dropRun) commit(n int) {
	for _, next := range r.pending[:n] {
		if next.end.Compare(r.record.Position) <= 0 {
			r.Fatalf("position %s doesn't follow %s", next.end.Token, r.record.Position.Token)
		}

		r.loaded = append(r.loaded, next.rows...)
		r.record.Position, r.durable = next.end, next.end
	}

	r.pending = r.pending[n:]
}

func (r *dropRun) settle() error {
	if r.durable.IsZero() {
		return nil
	}

	return r.reader.Settle(r.Context(), r.durable)
}

// load reads to the end and commits, but doesn't settle.
func (r *dropRun) load() error {
	for {
		err := r.read(r.Context())
		if r.commit(len(r.pending)); errors.Is(err, connectors.ErrEndOfInput) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// follow loads and settles until nothing happens any more.
func (r *dropRun) follow() idle.State {
	r.Helper()
	for range 5 {
		must(r, errors.Join(r.settle(), r.load()))
	}

	reader, _ := connectors.As[idle.Reader](r.reader)
	return reader.IdleState()
}

// drain is a run with exit_on_empty. Its last settlement comes after its last Read, so it can't commit a deletion.
func (d *dropFolder) drain() {
	d.Helper()
	d.spec.ExitOnEmpty = true
	r := d.claim()
	defer r.close()

	for loaded := len(d.loaded); len(d.loaded) == loaded; r.commit(len(r.pending)) {
		must(d, errors.Join(r.settle(), r.read(d.Context())))
	}

	must(d, errors.Join(r.load(), r.settle(), connectors.Finish(d.Context(), r.reader)))
}
