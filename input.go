package mqb

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Reader reads the records of an input in order. Its methods are never called at the same time.
type Reader interface {
	// Read returns the next records, such as one page of an API. It may wait for them until ctx ends.
	// They must stay unchanged until the next call.
	//
	// io.EOF means that there are no more for now. A route with exit_on_empty ends there, and others
	// call Read again later. Records that come with an error are used first.
	Read(ctx context.Context) ([]Record, error)
	// Close releases the connection.
	Close() error
}

// Record is what a [Reader] returns.
type Record struct {
	Payload  []byte
	Key      []byte
	Metadata map[string]string
	// Position tells the input how to resume after this record, such as its id. It has 1 to 4,096 bytes.
	// mqb stores it, and passes it to open.
	Position []byte
	// Err says why the record can't be read. The route's on_error decides what happens to it.
	Err error
}

// Input adds an input that can resume. open returns a Reader of the records that follow the
// [Record.Position] after, which is nil at the start. From the same position, it must return the same
// records in the same order. Routes are then exactly-once if their output is.
//
// The input is one partition, which any node may run. open is called when it starts there, and again
// after an error. For partitions or acknowledgements, see [Advanced].
func Input[C any](name string, open func(ctx context.Context, config *C, after []byte) (Reader, error)) Plugin {
	if err := checkPlugin[C]("input", name, open == nil, nil, 0); err != nil {
		return Plugin{err: err}
	}

	return Advanced(connectors.Type{
		EndpointType: route.EndpointType{Name: name, NewConfig: newConfig[C], Source: func(any) route.SourceCapabilities {
			return route.SourceCapabilities{
				Resume: route.ResumeAtPosition, StableIdentity: true, NumberedPosition: true, EndsItself: true, Locality: route.Shared,
				Condition: name + " returns the same records again after the same position",
			}
		}},
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			return &inputSource{pluginSite: newPluginSite(name, site), open: func(ctx context.Context, after []byte) (Reader, error) {
				return open(ctx, config.(*C), after)
			}}, nil
		},
	})
}

const (
	maxPositionBytes = 4096
	// inputBatchBytes is the memory that one batch takes from the node's budget.
	inputBatchBytes = 256 << 10
	// idlePause keeps a Reader that returns at once without records from using a whole core.
	idlePause = 100 * time.Millisecond
)

// inputSource is the connectors.Source of an Input.
type inputSource struct {
	*pluginSite
	open func(ctx context.Context, after []byte) (Reader, error)
}

func (s *inputSource) Partitions(context.Context) ([]connectors.Partition, error) {
	return []connectors.Partition{{ID: "0", PartSource: s.name}}, nil
}

func (s *inputSource) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}

func (s *inputSource) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	position := claim.Record.Position
	next, isNumbered := position.Number()
	if !position.IsZero() && (!isNumbered || next > 0 && len(position.Token) == 0) {
		return nil, remedy.Advice(remedy.PositionUnusable).Attach(connectors.Permanent(fmt.Errorf("%s: the stored position is not one of its own", s.name), ""))
	}

	reader, err := s.open(s.enter(ctx, &claim), slices.Clone(position.Token))
	if err != nil {
		return nil, s.describe(ctx, err)
	}

	return &inputReader{
		plugin: s.pluginSite, reader: reader, claim: claim, calls: newCallGuard(reader), pool: message.NewPool(claim.Budget, inputBatchBytes),
		position: message.Position{Token: position.Token, Sort: message.SortKey(next)}, next: next,
	}, nil
}

// inputReader is the connectors.Reader of a Reader. It numbers the records.
type inputReader struct {
	plugin *pluginSite
	reader Reader
	claim  connectors.Claim
	calls  *callGuard
	pool   *message.Pool

	position message.Position // after the last batch
	next     int64
	// unread and err are what is left of the last call of the Reader.
	unread []Record
	err    error
	names  []string // buffer of addMetadata
}

func (r *inputReader) Read(ctx context.Context) (*message.Batch, error) {
	ctx, leave, err := r.calls.enter(r.plugin.enter(ctx, &r.claim))
	if err != nil {
		return nil, err
	}
	defer leave()

	if err := r.fetch(ctx); err != nil {
		return nil, err
	}

	batch, err := r.pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	if err := r.fill(ctx, batch); err != nil {
		r.unread, r.err = nil, err
	}

	if batch.Read == 0 {
		batch.Release()
		return nil, r.err
	}

	return batch, nil
}

// fetch calls the Reader until it has records.
func (r *inputReader) fetch(ctx context.Context) error {
	for len(r.unread) == 0 {
		if err := r.err; err != nil {
			r.err = nil
			return err
		}

		var err error
		r.unread, err = r.reader.Read(ctx)
		switch {
		case err == io.EOF: //nolint:errorlint // a wrapped one is a connection that broke
			r.err = connectors.ErrEndOfInput
		case err != nil:
			r.err = r.plugin.describe(ctx, err)
		case len(r.unread) == 0:
			r.err = wait.Sleep(ctx, idlePause)
		}
	}

	return nil
}

// fill moves unread records into a batch. After an error, the batch has the records before it.
func (r *inputReader) fill(ctx context.Context, batch *message.Batch) (err error) {
	positions := &recordPositions{input: r.plugin.name, first: r.next, ends: make([]int, 0, min(len(r.unread), r.claim.Spec.BatchSize))}
	for len(r.unread) > 0 && batch.Read < r.claim.Spec.BatchSize && batch.Bytes()+len(positions.tokens) < inputBatchBytes {
		record := &r.unread[0]
		if err = r.add(ctx, batch, record); err != nil {
			break
		}

		positions.add(record.Position)
		r.unread, r.next, batch.Read = r.unread[1:], r.next+1, batch.Read+1
	}

	if batch.Read > 0 {
		batch.From, batch.Positions = r.position, positions
		r.position = positions.after(r.next - 1)
		batch.End = r.position
	}

	return err
}

func (r *inputReader) add(ctx context.Context, batch *message.Batch, record *Record) error {
	if size := len(record.Position); size == 0 || size > maxPositionBytes {
		return Stop(fmt.Errorf("%s: its Position has %d bytes, but needs 1 to %d", nameInputRecord(r.plugin.name, r.next, nil), size, maxPositionBytes))
	}

	problem := record.Err
	if problem == nil && int64(len(record.Payload)) > r.claim.Spec.MaxRecordBytes {
		problem = fmt.Errorf("it has %d bytes, more than max_record_bytes", len(record.Payload))
	}

	if problem != nil {
		if err := r.claim.Reject(ctx, connectors.BadRecord{Ordinal: r.next, Place: nameInputRecord(r.plugin.name, r.next, record.Position), Err: r.plugin.site.MaskError(problem), Payload: record.Payload}); err != nil {
			return err
		}

		batch.Dropped++
		return nil
	}

	batch.Append(record.Payload, r.next, r.next+1)
	batch.SetKey(record.Key)
	r.addMetadata(batch, record.Metadata)
	return nil
}

// addMetadata adds the names in order, so that a record gives the same bytes when it is read again.
func (r *inputReader) addMetadata(batch *message.Batch, metadata map[string]string) {
	r.names = r.names[:0]
	for name := range metadata {
		r.names = append(r.names, name)
	}

	slices.Sort(r.names)
	for _, name := range r.names {
		batch.AddText(name, metadata[name])
	}
}

// nameInputRecord counts records from 1, and adds the input's own position if that is text.
func nameInputRecord(input string, ordinal int64, position []byte) string {
	if len(position) == 0 || !strconv.CanBackquote(string(position)) {
		return fmt.Sprintf("%s record %d", input, ordinal+1)
	}

	return fmt.Sprintf("%s record %d, position %.100s", input, ordinal+1, position)
}

func (r *inputReader) Settle(context.Context, message.Position) error { return nil }
func (r *inputReader) Lag() int64                                     { return -1 }
func (r *inputReader) Close() error                                   { return r.calls.close() }

// recordPositions has the positions of the records of one batch.
type recordPositions struct {
	input  string
	first  int64 // ordinal
	tokens []byte
	ends   []int // in tokens
}

func (p *recordPositions) add(token []byte) {
	p.tokens = append(p.tokens, token...)
	p.ends = append(p.ends, len(p.tokens))
}

func (p *recordPositions) after(ordinal int64) message.Position {
	i, start := ordinal-p.first, 0
	if i > 0 {
		start = p.ends[i-1]
	}

	return message.Position{Token: slices.Clone(p.tokens[start:p.ends[i]]), Sort: message.SortKey(ordinal + 1)}
}

// After implements message.Positioner.
func (p *recordPositions) After(m *message.Message) message.Position { return p.after(m.Ordinal) }

// NameRecord implements recordname.Namer.
func (p *recordPositions) NameRecord(m *message.Message) string {
	if m.Ordinal < p.first {
		return nameInputRecord(p.input, m.Ordinal, nil)
	}

	return nameInputRecord(p.input, m.Ordinal, p.after(m.Ordinal).Token)
}
