package mongodb

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// collection is what the server says about the collection of an input.
type collection struct {
	// identity changes if the collection is dropped and created again. Views and queues have none.
	identity string
	// collation is nil if texts are compared by their bytes.
	collation bson.Raw
	// hasPreImages means that the server keeps the old documents of changes.
	hasPreImages bool
}

// Check implements connectors.Source.
func (s *source) Check(ctx context.Context) error {
	coll, err := s.checkInput(ctx)
	if err != nil {
		return err
	}

	if _, err := s.findCollection(ctx, coll, ""); err != nil || s.config.isQueue() || s.config.Consume == consumeSnapshot {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	changes, err := coll.Watch(ctx, mongo.Pipeline{}, options.ChangeStream().SetBatchSize(0))
	if err != nil {
		return s.wrapError("read the changes of "+coll.Name(), err)
	}

	dial.CleanUp(changes.Close)
	return nil
}

// Identify implements connectors.Source.
func (s *source) Identify(ctx context.Context, partition connectors.Partition, recorded string) (string, error) {
	coll, err := s.checkInput(ctx)
	if err != nil {
		return "", err
	}

	found, keys, err := s.findRange(ctx, coll, partition, recorded)
	return found.identity + keys.identity, err
}

// checkInput is check followed by checkServer.
func (s *source) checkInput(ctx context.Context) (*mongo.Collection, error) {
	coll, err := s.check(ctx)
	if err != nil {
		return nil, err
	}

	if err := s.checkServer(ctx, coll); err != nil {
		return nil, s.wrapError("check the server", err)
	}

	return coll, nil
}

const (
	// snapshotsSince is the first version that reads snapshots outside of transactions.
	snapshotsSince = 5
	// rangesSince is the first version that uses an index for a range in $expr.
	rangesSince = 5
)

// checkServer returns an error if the server can't do what consume and partitions ask for.
func (s *source) checkServer(ctx context.Context, coll *mongo.Collection) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()

	if s.config.isSplit() {
		return checkVersion(ctx, coll, rangesSince, "partitions", "upgrade the server, or remove partitions")
	}

	if s.config.isQueue() || s.config.Consume == consumeSnapshot {
		return nil
	}

	if _, err := clusterTime(ctx, coll); err != nil || s.config.Consume == consumeNew {
		return err
	}

	return checkVersion(ctx, coll, snapshotsSince, "consume: capture_all", "upgrade the server, or use consume: snapshot or capture_new")
}

// checkVersion refuses a setting if the server's major version is below since.
func checkVersion(ctx context.Context, coll *mongo.Collection, since int, setting, hint string) error {
	var build struct {
		Version string `bson:"version"`
		Numbers []int  `bson:"versionArray"`
	}
	if err := coll.Database().RunCommand(ctx, bson.D{{Key: "buildInfo", Value: 1}}).Decode(&build); err != nil {
		return err
	}

	if len(build.Numbers) > 0 && build.Numbers[0] < since {
		return connectors.Permanent(fmt.Errorf("%s needs MongoDB %d.0 or later, but the server is %s", setting, since, build.Version), hint)
	}

	return nil
}

func (s *source) replacedError() error {
	return fault.WithHint(fmt.Errorf("%w: the collection was dropped, renamed or replaced", connectors.ErrGap), remedy.TableReplaced(s.spec, "collection"))
}

// findCollection returns an error if the collection is missing, if it can't be split as configured, or if it
// isn't the one with the identity recorded, which may be "".
func (s *source) findCollection(ctx context.Context, coll *mongo.Collection, recorded string) (found collection, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()

	// A list of names needs no right of its own.
	isQueue := s.config.isQueue()
	o := options.ListCollections().SetNameOnly(isQueue).SetAuthorizedCollections(isQueue)
	list, err := dial.ListCollections(ctx, coll.Database(), bson.M{"name": coll.Name()}, o)
	if err != nil {
		return found, s.wrapError("look at "+coll.Name(), err)
	}

	if len(list) > 0 && list[0].Info.UUID.Data != nil {
		found.identity = "mongodb:" + hex.EncodeToString(list[0].Info.UUID.Data)
		found.collation, _ = list[0].Options.Lookup("collation").DocumentOK()
		found.hasPreImages, _ = list[0].Options.Lookup("changeStreamPreAndPostImages", "enabled").BooleanOK()
	}

	switch {
	case recorded != "" && recorded != found.identity && !isQueue:
		return found, s.wrapError("read "+coll.Name(), s.replacedError())
	case len(list) == 0:
		return found, s.wrapError("read "+coll.Name(), s.missingCollection())
	case s.config.isSplit():
		if err := checkSplittable(&list[0]); err != nil {
			return found, s.wrapError("split "+coll.Name(), err)
		}
	}

	return found, nil
}

// missingCollection is retryable for a route without an end, since applications create a collection with
// its first document.
func (s *source) missingCollection() error {
	class := connectors.ClassRetryable
	if s.spec.ExitOnEmpty || s.config.Consume == consumeSnapshot {
		class = connectors.ClassPermanent
	}

	err := errors.New("the database " + s.config.Database + " has no collection " + s.collectionName())
	return &connectors.Error{Class: class, Err: err, Hint: "check database and collection, or create the collection"}
}
