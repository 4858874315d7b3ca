package mongodb

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/route"
)

const (
	// rangeAttribute is the attribute of a partition that holds its keyRange, as BSON in base64.
	rangeAttribute = "range"
	// rangeMark is between the identity of a collection and that of a range.
	rangeMark = "/range:"
	// samplesPerRange keeps the sizes of most ranges within 20% of the average.
	samplesPerRange = 100
	// maxBoundaryBytes limits the size of all ranges, which the cluster stores as one value.
	maxBoundaryBytes = 2 << 10
)

// keyRange is the part of a collection that one partition reads. The zero value is the whole collection.
type keyRange struct {
	// Split is the result of Config.splitName when the range was chosen.
	Split string `bson:"split"`
	// Collation is the one that ordered the boundaries. Under another one, ranges could overlap.
	Collation bson.Raw     `bson:"collation,omitempty"`
	IDs       dial.IDRange `bson:"ids"`

	// identity is added to that of the collection, since a position means nothing in another range.
	identity string
}

func (r *keyRange) isWhole() bool { return r.Split == "" }

func (r *keyRange) encode() string {
	encoded, err := bson.Marshal(r)
	if err != nil {
		panic(err) // its values come from the server
	}

	return base64.StdEncoding.EncodeToString(encoded)
}

func decodeRange(text string) (keys keyRange, err error) {
	encoded, err := base64.StdEncoding.DecodeString(text)
	if err == nil {
		err = bson.Unmarshal(encoded, &keys)
	}

	keys.identity = fmt.Sprintf("%s%016x", rangeMark, xxh3.HashString(text))
	return keys, err
}

func (c *Config) isSplit() bool { return c.Partitions > 1 }

// splitName is route.SourceCapabilities.Split. The cluster stores the ranges under this name, so its
// wording must not change.
func (c *Config) splitName() string {
	if !c.isSplit() {
		return ""
	}

	return fmt.Sprintf("%d ranges of %s by _id", c.Partitions, strings.TrimSuffix(c.Database+"."+c.Collection, "."))
}

// validatePartitions refuses the key partitions where it has no effect.
func (c *Config) validatePartitions(side route.Side) (errs []error) {
	refuse := route.NewRefuser(&errs)
	switch {
	case !c.isSplit():
	case side != route.Input:
		refuse(true, "partitions", "is a setting of inputs", "remove it, or move it to the input")
	case c.isQueue():
		refuse(true, "partitions", "needs consume: snapshot, since a queue has no ranges", "for several consumers of a queue, set partitions on the route")
	case c.Consume != consumeSnapshot:
		refuse(true, "partitions", "needs consume: snapshot, since changes are one ordered stream", "remove it, or set consume: snapshot to read the documents without their changes")
	}

	return errs
}

// rangePartitions returns the partitions of a collection that is split, without their ranges.
func (s *source) rangePartitions() []connectors.Partition {
	name := s.collectionName()
	return changes.Split{Count: s.config.Partitions, IDPrefix: name, PartSource: name}.Partitions()
}

// Split implements connectors.Splitter.
func (s *source) Split(ctx context.Context) ([]connectors.Partition, error) {
	coll, err := s.checkInput(ctx)
	if err != nil {
		return nil, err
	}

	found, err := s.findCollection(ctx, coll, "")
	if err != nil {
		return nil, err
	}

	partitions := s.rangePartitions()
	sample, err := dial.SampleIDs(ctx, coll, int64(len(partitions))*samplesPerRange)
	if err != nil {
		return nil, s.wrapError("split "+coll.Name(), err)
	}

	// Repeated boundaries give empty ranges. Without a sample, the last range has all documents.
	sample = slices.DeleteFunc(sample, func(id bson.RawValue) bool { return len(id.Value) > maxBoundaryBytes })
	if len(sample) == 0 {
		sample = []bson.RawValue{{Type: bson.TypeMinKey}}
	}

	keys := keyRange{Split: s.config.splitName(), Collation: found.collation}
	for i := range partitions {
		keys.IDs = dial.IDRange{From: keys.IDs.Before}
		if next := i + 1; next < len(partitions) {
			keys.IDs.Before = sample[next*len(sample)/len(partitions)]
		}

		partitions[i].Attributes = map[string]string{rangeAttribute: keys.encode()}
	}

	return partitions, nil
}

// rangeOf returns the range of a partition. After a change of the route, nodes still have the old partitions
// for a moment. Their ranges overlap the new ones, so they must not run.
func (s *source) rangeOf(partition connectors.Partition) (keys keyRange, err error) {
	if text, ok := partition.Attributes[rangeAttribute]; ok {
		if keys, err = decodeRange(text); err != nil {
			return keys, s.wrapError("read the range of partition "+partition.ID, connectors.Permanent(err, remedy.RangesOutdated(s.spec)))
		}
	}

	if keys.Split != s.config.splitName() {
		return keys, fmt.Errorf("route %s: mongodb: partition %s belongs to an earlier version of the route, and will be replaced", s.spec.Name, partition.ID)
	}

	return keys, nil
}

var errOtherCollation = errors.New("the collection has another collation than when its ranges were chosen")

// findRange is findCollection for a partition. recorded is the result of an earlier Identify, or "".
func (s *source) findRange(ctx context.Context, coll *mongo.Collection, partition connectors.Partition, recorded string) (found collection, keys keyRange, err error) {
	if keys, err = s.rangeOf(partition); err != nil {
		return found, keys, err
	}

	// A new cluster that adopts the records of a lost one chooses new ranges.
	recordedCollection, isSameRange := strings.CutSuffix(recorded, keys.identity)
	if recorded != "" && !isSameRange {
		return found, keys, s.wrapError("read "+coll.Name(), &connectors.Error{
			Class: connectors.ClassForeign,
			Err:   fmt.Errorf("the stored position is for another range: %w", checkpoint.ErrForeign),
			Hint:  remedy.PositionUnusable(remedy.Partition{Spec: s.spec}),
		})
	}

	found, err = s.findCollection(ctx, coll, recordedCollection)
	if err == nil && !keys.isWhole() && !bytes.Equal(keys.Collation, found.collation) {
		err = s.wrapError("read "+coll.Name(), connectors.Permanent(errOtherCollation, remedy.RangesOutdated(s.spec)))
	}

	return found, keys, err
}

// checkSplittable refuses what has no index on _id. Each range would read all of its documents.
func checkSplittable(found *dial.Collection) error {
	var kind string
	switch found.Type {
	case "view":
		kind = "a view"
	case "timeseries":
		kind = "a time series collection"
	default:
		return nil
	}

	return connectors.Permanent(fmt.Errorf("partitions needs an index on _id, but %s has none", kind), "remove partitions")
}
