package mongodb

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/tidwall/gjson"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// query is a query in JSON with tokens. A string that is only a token becomes the token's
// value, with its type.
type query struct {
	parts  []*route.Template
	values []*route.Template // between the parts
	// hasExpressions: the server may interpret a string such as "$password" as a field reference.
	hasExpressions bool
}

var valuePattern = regexp.MustCompile(`"\$\{[^}"]*\}"`)

func compileQuery(text string) (*query, error) {
	q := &query{hasExpressions: hasTokenInExpression(text)}
	for {
		at := valuePattern.FindStringIndex(text)
		end := len(text)
		if at != nil {
			end = at[0]
		}

		part, err := route.CompileTemplate(text[:end])
		if err != nil {
			return nil, err
		}

		q.parts = append(q.parts, part)
		if at == nil {
			return q, nil
		}

		value, err := route.CompileTemplate(text[at[0]+1 : at[1]-1])
		if err != nil {
			return nil, err
		}

		q.values = append(q.values, value)
		text = text[at[1]:]
	}
}

// render returns the query for a message as BSON. ok is false if the message lacks a value.
func (q *query) render(batch *message.Batch, i int, identity message.Identity) (v bson.RawValue, ok bool, err error) {
	var text []byte
	for n, part := range q.parts {
		if text, ok = part.Append(text, batch, i, route.RenderOptions{JSON: true, Identity: identity}); !ok {
			return v, false, nil
		}

		if n == len(q.values) {
			break
		}

		value, ok := q.values[n].Value(batch, i, identity)
		switch {
		case !ok:
			return v, false, nil
		case (value.IsObject() || value.IsArray()) && !isPlainValue([]byte(value.Raw)):
			return v, false, errors.New("a value of the message would change the query: it has an operator or a regular expression (send a plain value)")
		case q.hasExpressions && namesField(value):
			return v, false, errors.New("a value of the message would change the query: a text that begins with $ names a field (use it only in find or $match, without $expr)")
		case value.Raw != "":
			text = append(text, value.Raw...)
		default:
			text = jsontext.AppendString(text, []byte(value.String()))
		}
	}

	if at, problem := jsontext.Check(text); problem != jsontext.OK {
		return v, false, fmt.Errorf("the query is not JSON: %s at character %d", problem, at+1)
	}

	first := jsontext.SkipSpace(text, 0)
	if text[first] != '{' && text[first] != '[' {
		return v, false, errors.New("the query is neither an object nor a list")
	}

	v.Value, _, v.Type, err = appendValue(nil, text, first, 0)
	return v, true, err
}

// isPlainValue reports whether a query takes JSON text as a value. Types such as {"$oid": …} are
// values.
func isPlainValue(text []byte) bool {
	if !jsontext.Valid(text) {
		return false
	}

	value, _, typ, err := appendValue(nil, text, 0, 0)
	return err == nil && !hasOperator(bson.RawValue{Type: typ, Value: value})
}

// hasTokenInExpression reports whether a token may be outside of a plain filter.
func hasTokenInExpression(text string) bool {
	parsed := gjson.Parse(text)
	return strings.Contains(text, `"$expr"`) || parsed.IsArray() && slices.ContainsFunc(parsed.Array(), func(stage gjson.Result) bool {
		return !stage.Get("$match").Exists() && strings.Contains(stage.Raw, "${")
	})
}

func namesField(value gjson.Result) (found bool) {
	if value.Type != gjson.JSON {
		return strings.HasPrefix(value.Str, "$")
	}

	value.ForEach(func(_, item gjson.Result) bool {
		found = namesField(item)
		return !found
	})
	return found
}

func hasOperator(v bson.RawValue) bool {
	if v.Type != bson.TypeEmbeddedDocument && v.Type != bson.TypeArray {
		return v.Type == bson.TypeRegex
	}

	elements, _ := bson.Raw(v.Value).Elements()
	return slices.ContainsFunc(elements, func(e bson.RawElement) bool { return strings.HasPrefix(e.Key(), "$") || hasOperator(e.Value()) })
}

// finder is a connectors.ReplyWriter that answers with documents.
type finder struct {
	sink     *sink
	coll     *mongo.Collection
	query    *query
	join     *join // nil if each message needs its own query
	identity message.Identity

	life wait.Lifetime
}

func (s *sink) newFinder(coll *mongo.Collection, claim connectors.Claim) (connectors.Writer, error) {
	q, err := compileQuery(cmp.Or(s.config.Find, s.config.Aggregate))
	if err != nil {
		return nil, connectors.Permanent(s.wrapError("find", err), "")
	}

	return &finder{sink: s, coll: coll, query: q, join: newJoin(s.config, q), identity: claim.Identity(), life: wait.NewLifetime()}, nil
}

// Close implements connectors.Writer.
func (f *finder) Close() error { return f.life.Close() }

// WritesConcurrently implements connectors.ConcurrentWriter.
func (f *finder) WritesConcurrently() {}

// Write has nothing to do.
func (f *finder) Write(context.Context, *message.Batch, int, int) error { return nil }

// finderQueries is how many queries a batch runs at a time.
const finderQueries = 16

// WriteReply implements connectors.ReplyWriter. A query without a result has no answer.
func (f *finder) WriteReply(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	defer context.AfterFunc(f.life, cancel)()

	found, faults := make([][]byte, j-i), make([]error, j-i)
	queries := make([]bson.RawValue, j-i) // zero if there is nothing to ask
	for n := range queries {
		q, ok, err := f.query.render(batch, i+n, f.identity)
		if faults[n] = err; ok && err == nil {
			queries[n] = q
		}
	}

	if f.join != nil {
		f.join.answer(ctx, f.coll, queries, found)
	}

	group, ctx := panics.WithContext(ctx)
	group.SetLimit(finderQueries)
	for n, q := range queries {
		if q.IsZero() {
			continue
		}

		group.Go(func() error {
			doc, err := f.findFirst(ctx, q)
			if err != nil {
				return f.sink.wrapError("find in "+f.coll.Name(), err)
			}

			if doc != nil {
				found[n] = appendJSON(nil, bson.RawValue{Type: bson.TypeEmbeddedDocument, Value: doc})
			}

			return nil
		})
	}

	if err := group.Wait(); err != nil {
		return err
	}

	var refused connectors.RowsError
	for n, answer := range found {
		if faults[n] != nil {
			refused.Add(i+n, f.sink.dataError(faults[n]))
		} else if answer != nil {
			msg := batch.Msg(i + n)
			replies.Append(answer, msg.Ordinal, msg.Next)
		}
	}

	return refused.AsError()
}

func (f *finder) findFirst(ctx context.Context, q bson.RawValue) (doc bson.Raw, err error) {
	if f.sink.config.Find != "" {
		doc, err = f.coll.FindOne(ctx, bson.Raw(q.Value)).Raw()
		if errors.Is(err, mongo.ErrNoDocuments) {
			return nil, nil
		}

		return doc, err
	}

	values, err := bson.Raw(q.Value).Values()
	if err != nil {
		return nil, err
	}

	stages := lists.Map(values, func(v bson.RawValue) bson.Raw { return bson.Raw(v.Value) })
	cursor, err := f.coll.Aggregate(ctx, stages)
	if err != nil {
		return nil, err
	}

	defer cursor.Close(ctx)
	if !cursor.Next(ctx) {
		return nil, cursor.Err()
	}

	return bytes.Clone(cursor.Current), nil
}
