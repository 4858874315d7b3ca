package parts

import (
	"context"
	"os"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/folders"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/route"
)

// Place is where the parts of a route are: a directory, or a prefix in a bucket. What its methods
// have created is durable when they return. Names that don't exist are fs.ErrNotExist.
type Place interface {
	String() string
	// EachName calls fn for each name, in no order.
	EachName(ctx context.Context, fn func(name string) error) error
	Read(ctx context.Context, name string) ([]byte, error)
	// Create writes a small file, and keeps an existing one. Replace replaces it.
	Create(ctx context.Context, name string, content []byte) error
	Replace(ctx context.Context, name string, content []byte) error
	Remove(name string) error
	// NewSpool creates a file for an unfinished part. Closing and removing it is up to the caller.
	NewSpool(name string) (*os.File, error)
	// Complete makes the content of a spool durable, if Publish doesn't do so.
	Complete(spool *os.File) error
	// Publish makes a complete spool visible under a name. It returns fs.ErrExist if the name
	// exists, since another owner may have made the part.
	Publish(ctx context.Context, spool *os.File, name string) error
	Size(ctx context.Context, name string) (int64, error)
	// Classify tells what an error means.
	Classify(err error) error
}

// Options are the settings of a sink that writes parts.
type Options struct {
	// Sink names the sink in errors.
	Sink   string
	Format format.Config
	Codec  Codec
	// Keys encrypts the parts, unless it is nil. Layout says how.
	Keys   *Keys
	Layout Layout
	// DateLayout names the folder of a new part, as for time.Format. It needs a LabelPlace that lists such folders.
	DateLayout string
	// Shared means that other routes may write to the place, so it has no manifest. Parts that are in the way
	// are compared by their content. It needs a LabelPlace.
	Shared bool
	// Unconditional means that the place may replace a part. Then each run has names of its own, and a
	// former owner may repeat records.
	Unconditional bool
	// Folders puts each record into a folder that is named after its fields. It needs a FolderPlace.
	// It may be nil, and is a pointer so that Options stays comparable.
	Folders *FolderConfig
	// Scope is that of the node, whose doctor counts the parts. It may be nil.
	Scope *connectors.Scope
}

// FolderConfig has the keys of an output that name folders after the fields of records.
type FolderConfig = folders.Config

func (o Options) folderConfig() FolderConfig {
	if o.Folders == nil {
		return FolderConfig{}
	}

	return *o.Folders
}

// writesSets reports whether a range of records may need several parts.
func (o Options) writesSets() bool { return len(o.folderConfig().Folders) > 0 || o.Format.IsTyped() }

// Extension returns the extension of the parts, such as jsonl.gz.
func (o Options) Extension() string {
	extension := o.Format.Extension() + o.Codec.Extension()
	if o.Keys != nil {
		extension += crypt.Extension
	}

	return extension
}

// SampleName returns a name that a part could have.
func (o Options) SampleName() string { return partName(partStem+"x-", 0, 0, o.Extension()) }

// Capabilities returns what a sink of parts declares.
func Capabilities(locality route.Locality) route.SinkCapabilities {
	return route.SinkCapabilities{
		Repeat: route.RepeatByName, Durable: true, OneWriter: true, Locality: locality,
		Why: "parts are named after the records in them and created only if absent",
	}
}

// Open returns the writer of a run. It creates the manifest, and makes sure that the checkpoint
// record knows all parts. In a place without an index, that takes a listing.
func Open(ctx context.Context, claim connectors.Claim, at Place, options Options) (connectors.PartWriter, error) {
	known, err := takeInventory(ctx, claim, at, options)
	if err != nil {
		return nil, err
	}

	if options.writesSets() {
		return openSetWriter(ctx, known)
	}

	encoder, err := format.NewEncoder(options.Format, claim)
	if err != nil {
		return nil, err
	}

	return &writer{inventory: known, encoder: encoder, sealed: map[string]*spool{}}, nil
}
