package mongodb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// A value of a SQL column has two spellings, one for each value_types. For example, a uuid is binary data or
// a string. "Own" is the spelling of the setting. If the collection has the other one in _id, that must
// stay, or each row would get a second document.

// idRule says how a collection spells the ids of one type of column.
type idRule uint8

const (
	ruleUnknown idRule = iota
	ruleOwn
	ruleOther
	// rulePerRow uses the other spelling for a row that has only such a document.
	rulePerRow
)

// maxRecentIDs is more than the rows that a writer has encoded and not yet written.
const maxRecentIDs = 1 << 18

// collectionIDs is what a writer knows about the ids of its collection. It is safe for concurrent use.
type collectionIDs struct {
	// field has the id in a payload, and stored has it in a document.
	field, stored string

	coll   *mongo.Collection
	spec   *route.Spec
	log    *slog.Logger
	rules  sync.Map // idRule by message.Type
	warned sync.Once

	mu sync.Mutex // held while asking the server
	// recent and earlier have the last ids that rulePerRow gave the other spelling. If a row is deleted and
	// inserted again, a query between the two writes finds no document, but must give the same answer.
	recent, earlier map[string]bool
}

// newCollectionIDs takes a key of one field for the id. The index of a longer key can't be searched by the
// type of each field.
func newCollectionIDs(c *Config, coll *mongo.Collection, claim connectors.Claim) *collectionIDs {
	ids := &collectionIDs{field: cmp.Or(c.IDField, "_id"), stored: "_id", coll: coll, spec: claim.Spec, log: claim.Log}
	if c.Key != nil && len(*c.Key) == 1 {
		ids.field, ids.stored = (*c.Key)[0], (*c.Key)[0]
	}

	return ids
}

// idQuestion is an id whose spelling only the server can tell. own has no Value if the value doesn't fit.
type idQuestion struct {
	column     *message.Column
	own, other bson.RawValue
}

// idSpeller chooses the spelling of ids for one encoder.
type idSpeller struct {
	*collectionIDs
	isNative bool
	// column describes field in the current message, or is nil.
	column *message.Column
	values typedValues
	other  []byte

	questions []idQuestion
	// usesOther has the answers of rulePerRow for the current batch, by the other spelling.
	usesOther map[string]bool
}

func (c *collectionIDs) ruleOf(column *message.Column) idRule {
	stored, _ := c.rules.Load(column.Type)
	rule, _ := stored.(idRule)
	return rule
}

// use prepares for a message with the columns of table, which may be nil.
func (s *idSpeller) use(table *message.Table) {
	s.column = nil
	if s.collectionIDs == nil || table == nil {
		return
	}

	if at := table.Index(s.field); at >= 0 && isTypedByStep(table.Columns[at]) && s.ruleOf(&table.Columns[at]) != ruleOwn {
		s.column = &table.Columns[at]
	}
}

// choose returns the other spelling of an id, and whether to use it. If that is unknown, it notes a question.
func (s *idSpeller) choose(raw []byte, own bson.RawValue) (other bson.RawValue, isChosen bool) {
	var err error
	if s.isNative {
		s.other, _, other.Type, err = appendValue(s.other[:0], raw, 0, 1)
	} else {
		s.other, other.Type, err = s.values.appendColumn(s.other[:0], raw, s.column, 1)
	}

	other.Value = s.other
	if err != nil || own.Value != nil && isSameID(own, other) {
		return other, false
	}

	if rule := s.ruleOf(s.column); rule == ruleOwn || rule == ruleOther {
		return other, rule == ruleOther
	}

	isChosen, isKnown := s.usesOther[comparableID(other)]
	if !isKnown {
		own.Value, other.Value = slices.Clone(own.Value), slices.Clone(other.Value)
		s.questions = append(s.questions, idQuestion{s.column, own, other})
	}

	return other, isChosen
}

func isSameID(a, b bson.RawValue) bool {
	isInteger := func(id bson.RawValue) bool { return id.Type == bson.TypeInt32 || id.Type == bson.TypeInt64 }
	return a.Equal(b) || isInteger(a) && isInteger(b) && a.AsInt64() == b.AsInt64()
}

// answer asks the server about the noted questions.
func (s *idSpeller) answer(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()

	var open []idQuestion
	for _, question := range s.questions {
		if s.ruleOf(question.column) == ruleUnknown {
			rule, err := s.findRule(ctx, question)
			if dial.IsRefused(err) {
				s.log.Warn("the output may not read how the collection spells "+s.stored+", so it follows value_types", "collection", s.coll.Name(), "hint", "grant the action find")
			} else if err != nil {
				return err
			}

			s.rules.Store(question.column.Type, rule)
		}

		if s.ruleOf(question.column) == rulePerRow {
			open = append(open, question)
		}
	}

	return s.answerPerRow(ctx, open)
}

// findRule looks for an id in each spelling. With an error, it returns ruleOwn.
func (s *idSpeller) findRule(ctx context.Context, question idQuestion) (idRule, error) {
	other, err := s.findIDLike(ctx, question.other)
	if err != nil || other.IsZero() {
		return ruleOwn, err
	}

	own, err := s.findIDLike(ctx, question.own)
	switch {
	case err != nil:
		return ruleOwn, err
	case own.Equal(other), !isValueOf(question.column, other):
		return rulePerRow, nil // the index can't tell the two apart, or the collection has foreign documents
	case own.IsZero():
		s.log.Info("the output keeps the spelling of "+s.stored+" that the collection has", "collection", s.coll.Name(), "type", other.Type.String())
		return ruleOther, nil
	case isValueOf(question.column, own):
		s.warnOfBoth(own, other)
	}

	return rulePerRow, nil
}

// findIDLike returns the first id with the type of example, or the zero value. The index has all numbers in
// one range, so a search for one type of them would read the whole collection.
func (c *collectionIDs) findIDLike(ctx context.Context, example bson.RawValue) (bson.RawValue, error) {
	var typ any = int32(example.Type)
	if example.IsNumber() {
		typ = "number"
	} else if example.Type == 0 {
		return bson.RawValue{}, nil
	}

	filter := bson.D{{Key: c.stored, Value: bson.D{{Key: "$type", Value: typ}}}}
	doc, err := c.coll.FindOne(ctx, filter, options.FindOne().SetProjection(bson.D{{Key: c.stored, Value: 1}})).Raw()
	if err == nil {
		return doc.Lookup(c.stored), nil
	} else if errors.Is(err, mongo.ErrNoDocuments) {
		err = nil
	}

	return bson.RawValue{}, err
}

// isValueOf reports whether an id may come from a column. For example, "settings" is not a uuid.
func isValueOf(column *message.Column, id bson.RawValue) bool {
	if id.Type != bson.TypeString {
		return true
	}

	values := typedValues{rounds: true}
	_, typ, err := values.appendColumn(nil, appendJSON(nil, id), column, 1)
	return err == nil && typ != bson.TypeString
}

func (s *idSpeller) answerPerRow(ctx context.Context, questions []idQuestion) error {
	var ids []bson.RawValue
	for _, question := range questions {
		if ids = append(ids, question.other); question.own.Value != nil {
			ids = append(ids, question.own)
		}
	}

	exists, err := findExisting(ctx, s.coll, s.stored, ids)
	if err != nil {
		return err
	}

	if s.recent == nil || len(s.recent) > maxRecentIDs {
		s.recent, s.earlier = map[string]bool{}, s.recent
	}

	if s.usesOther == nil {
		s.usesOther = make(map[string]bool, len(questions))
	}

	for _, question := range questions {
		other := comparableID(question.other)
		hasOwn := question.own.Value != nil && exists[comparableID(question.own)]
		if hasOwn && exists[other] && comparableID(question.own) != other {
			s.warnOfBoth(question.own, question.other)
		}

		s.usesOther[other] = !hasOwn && (exists[other] || s.recent[other] || s.earlier[other])
		if s.usesOther[other] {
			s.recent[other] = true
		}
	}

	return nil
}

func (c *collectionIDs) warnOfBoth(own, other bson.RawValue) {
	c.warned.Do(func() {
		advice := remedy.IDsSpelledTwice(c.spec, fmt.Sprintf("{%s: {$type: %d}}", c.stored, other.Type))
		c.log.Warn(fmt.Sprintf("collection %s spells %s in two ways, such as %s and %s; if a row has both documents, the second is no longer updated (%s)",
			c.coll.Name(), c.stored, appendJSON(nil, own), appendJSON(nil, other), advice), logging.Surprise)
	})
}
