package file

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file/internal/filesink"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/route"
)

// typedRig writes one file, run after run.
type typedRig struct {
	t      *testing.T
	cfg    Config
	claim  connectors.Claim
	writer *filesink.TypedWriter
}

func newTypedRig(t *testing.T, cfg Config) *typedRig {
	cfg.Fsync = "off"
	r := &typedRig{t: t, cfg: cfg, claim: ordersClaim(1)}
	must(t, r.restart())
	t.Cleanup(func() { _ = r.writer.Close() })
	return r
}

func (r *typedRig) restart() error {
	if r.writer != nil {
		must(r.t, r.writer.Close())
	}

	output, err := filesink.New(&r.cfg, connectors.Site{Spec: &route.Spec{}})
	must(r.t, err)
	prepared, err := output.Prepare(r.t.Context(), r.claim.Partition)
	must(r.t, err)
	writer, err := prepared.Open(r.t.Context(), r.claim)
	if err == nil {
		r.writer = writer.(*filesink.TypedWriter)
		r.commit()
	}

	return err
}

func (r *typedRig) store(state []byte) error {
	r.claim.Record.SinkState = state
	return nil
}

func (r *typedRig) commit(payloads ...string) {
	r.t.Helper()
	put(r.t, r.writer, payloads...)
	state, err := r.writer.State(r.t.Context())
	must(r.t, errors.Join(err, r.store(state)))
}

func (r *typedRig) complete() []string {
	r.t.Helper()
	must(r.t, r.writer.Complete(r.t.Context(), r.store))
	return readTyped(r.t, Config{Path: r.cfg.Path, Format: r.cfg.Format})
}

func TestTypedFileHasEachCommittedRecordOnce(t *testing.T) {
	eachTypedFormat(t, func(t *testing.T, cfg Config) {
		for seed := range uint64(30) {
			cfg.Path = filepath.Join(t.TempDir(), fmt.Sprint(seed))
			writeWithCrashes(t, cfg, rand.New(rand.NewPCG(seed, 0)))
		}
	})
}

func TestAStaleOwnerLeavesTheSpoolOfItsSuccessor(t *testing.T) {
	eachTypedFormat(t, func(t *testing.T, cfg Config) {
		cfg.Path = filepath.Join(t.TempDir(), "out")
		r, want := newTypedRig(t, cfg), numberedObjects(0, 4)
		r.commit(want[:2]...)
		stale := r.claim
		stale.Gate = func() error { return connectors.ErrGateClosed }
		r.commit(want[2:]...)
		current := r.claim

		r.claim = stale
		if err := r.restart(); !errors.Is(err, connectors.ErrGateClosed) {
			t.Errorf("the stale owner gets %v", err)
		}

		r.claim = current
		must(t, r.restart())
		wantRecords(t, r.complete(), want)
	})
}

func writeWithCrashes(t *testing.T, cfg Config, random *rand.Rand) {
	r, crash := newTypedRig(t, cfg), errors.New("crash")
	var want []string
	for step := range 15 {
		payloads := numberedObjects(step*10, 4)
		switch random.IntN(6) {
		case 0: // written, but not committed
			put(t, r.writer, payloads...)
			_, err := r.writer.State(t.Context())
			must(t, errors.Join(err, r.restart()))
			continue
		case 1: // a refusal; then the route drops that record, or stops at or before it
			err := r.writer.Write(t.Context(), batchOf(slices.Insert(slices.Clone(payloads), 2, "[]")...), 0, 5)
			wantFailure(t, err, connectors.ClassData, "row 2")
			payloads = payloads[:random.IntN(5)]
			r.commit(payloads...)
		case 2:
			r.commit(payloads...)
			wantRecords(t, r.complete(), append(want, payloads...))
		case 3: // the commit of the finished file has an unknown outcome
			r.commit(payloads...)
			_ = r.writer.Complete(t.Context(), func(state []byte) error {
				if random.IntN(2) == 0 {
					_ = r.store(state)
				}

				return crash
			})
			must(t, r.restart())
		default:
			r.commit(payloads...)
		}

		want = append(want, payloads...)
		visible := readTyped(t, cfg)
		wantRecords(t, visible, want[:min(len(visible), len(want))])
	}

	wantRecords(t, r.complete(), want)
	must(t, r.writer.Close())
	if left, _ := os.ReadDir(filepath.Dir(cfg.Path)); len(left) != 2 {
		t.Errorf("more than the file and its manifest: %v", left)
	}
}

func TestTypedFileGetsTheLastSchema(t *testing.T) {
	eachTypedFormat(t, func(t *testing.T, cfg Config) {
		r := newTypedRig(t, cfg)
		r.commit(`{"n":1,"late":null,"in":{"a":1},"odd name":"x"}`)
		r.complete()
		must(t, r.restart())
		r.commit(append(slices.Repeat([]string{`{"n":2}`}, 5000), `{"n":2.5,"late":[1],"in":{"b":"x"},"new":true}`)...)

		got := r.complete()
		wantRecords(t, append(got[:2], got[5001:]...), []string{
			`{"n":1.0,"late":null,"in":{"a":1,"b":null},"odd name":"x","new":null}`,
			`{"n":2.0,"late":null,"in":null,"odd name":null,"new":null}`,
			`{"n":2.5,"late":[1],"in":{"a":null,"b":"x"},"odd name":null,"new":true}`,
		})
	})
}

func TestExistingParquetFileKeepsItsTypes(t *testing.T) {
	cfg := Config{Path: filepath.Join(t.TempDir(), "a"), Format: format.Parquet}
	write(t, cfg.Path, encodeTyped(t, cfg.Format, `{"n":1,"unset":null,"list":[1]}`))
	r := newTypedRig(t, cfg)
	for range 2 {
		wantFailure(t, r.writer.Write(t.Context(), batchOf(`{"n":1.5}`, `{"n":"x"}`, `{"list":["x"]}`), 0, 3), connectors.ClassData, "3 records refused")
		r.commit(`{"n":"2","unset":"x","new":true}`)
		r.complete()
		must(t, r.restart())
	}

	const added = `{"n":2,"unset":"x","list":null,"new":true}`
	wantRecords(t, r.complete(), []string{`{"n":1,"unset":null,"list":[1],"new":null}`, added, added})
}

func TestTypedFileFollowsNewSettingsOrRefusesThem(t *testing.T) {
	eachTypedFormat(t, func(t *testing.T, cfg Config) {
		text := route.Ordered{{Key: "zip", Value: "string"}}
		cfg.Schema = text
		r := newTypedRig(t, cfg)
		r.commit(`{"zip":"01067","n":1}`)
		r.commit(`{"n":2}`)

		for range 2 { // the records are in the spool, and then in the file
			for _, r.cfg.Schema = range []route.Ordered{nil, {{Key: "zip", Value: "date"}}} {
				wantFailure(t, r.restart(), connectors.ClassPermanent, "setting schema")
			}

			r.cfg.Schema, r.cfg.Compression = append(text, route.Ordered{{Key: "n", Value: "string"}}...), "zstd"
			must(t, r.restart())
			wantRecords(t, r.complete(), []string{`{"zip":"01067","n":"1"}`, `{"zip":null,"n":"2"}`})
		}
	})
}

func TestParquetRowGroupsOutgrowCommits(t *testing.T) {
	r := newTypedRig(t, Config{Path: filepath.Join(t.TempDir(), "a"), Format: format.Parquet})
	for i := range 100 {
		if r.commit(object(i)); i%10 == 0 {
			r.complete()
		}
	}

	r.commit(numberedObjects(100, 50_000)...)
	r.commit(numberedObjects(50_100, 50_000)...)
	wantRecords(t, r.complete(), numberedObjects(0, 100_100))

	file, err := parquet.OpenFile(strings.NewReader(contentOf(t, r.cfg.Path)), fileSize(t, r.cfg.Path))
	must(t, err)
	if rows := lists.Map(file.RowGroups(), parquet.RowGroup.NumRows); !slices.Equal(rows, []int64{100, 50_000, 50_000}) {
		t.Errorf("the row groups have %v rows", rows)
	}
}

func TestTypedFileNoticesWhatOthersDid(t *testing.T) {
	for want, change := range map[string]func(r *typedRig){
		"has committed records":   func(r *typedRig) { must(t, os.Truncate(r.writer.SpoolPath(), 3)) },
		"changed or replaced":     func(r *typedRig) { write(t, r.cfg.Path, "x") },
		"was deleted":             func(r *typedRig) { must(t, os.Remove(r.cfg.Path)) },
		"has not finished it":     func(r *typedRig) { r.claim.Record.SinkState = nil },
		"another format":          func(r *typedRig) { r.cfg.Format = format.Avro },
		"are not in its file yet": func(r *typedRig) { r.cfg.Path += "2" },
	} {
		r := newTypedRig(t, Config{Path: filepath.Join(t.TempDir(), "a"), Format: format.Parquet})
		r.commit(object(1))
		change(r)
		if err := r.restart(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}

	r := newTypedRig(t, Config{Path: filepath.Join(t.TempDir(), "a"), Format: format.Parquet})
	r.commit(object(1))
	write(t, r.cfg.Path, "x")
	wantFailure(t, r.writer.Complete(t.Context(), r.store), connectors.ClassPermanent, "another program")
}

func TestTypedSinkConformance(t *testing.T) {
	eachTypedFormat(t, func(t *testing.T, cfg Config) {
		sinktest.Run(t, sinktest.Harness{New: func(t *testing.T) *sinktest.Subject {
			output := Config{Path: t.TempDir(), Format: cfg.Format, NameBy: "source_position"}
			return &sinktest.Subject{
				Open: func(t *testing.T) connectors.Sink {
					sinktest.Declare(t, Type().DeclaredOutput(&output, connectors.LegOut))
					sink, err := filesink.New(&output, connectors.Site{Spec: &route.Spec{}})
					must(t, err)
					return sink
				},
				Rows: func(t *testing.T) [][]byte {
					return lists.Map(readTyped(t, Config{Path: output.Path + "/**", Format: cfg.Format}), func(row string) []byte { return []byte(row) })
				},
			}
		}})
	})
}
