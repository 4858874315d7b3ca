package tables

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// IsAutoKey reports whether the setting key asks for the key of each source table. It does so only beside a template.
func IsAutoKey(key []string) bool { return len(key) == 1 && key[0] == "auto" }

// BadRecord returns the error of the records for a table that can't be written.
func BadRecord(format string, args ...any) error {
	return &connectors.Error{Class: connectors.ClassData, Err: fmt.Errorf(format, args...)}
}

// NoKeyError returns the error of a record for which key: auto finds no key.
func NoKeyError(table string) error {
	return BadRecord("key: auto finds no key for %q (give the source table a primary key that no step changes, or name the columns in key)", table)
}

// Set has the tables that one writer has opened. It is safe for concurrent use.
type Set[T comparable] struct {
	Names      *destination.Names
	HasAutoKey bool
	// Taken are names that the route uses otherwise, such as that of its dlq.
	Taken []string
	// Open gets the key of the source if HasAutoKey and the record tells it. After an error of the class data,
	// the records for the table are bad.
	Open func(ctx context.Context, name string, sourceKey []string) (T, error)

	mu     sync.Mutex
	opened map[string]*openTable[T]
}

type openTable[T any] struct {
	table  T
	key    []string
	source *message.Table // the last one that had this key
}

// Split calls use for each run of messages in [i, j) with one table. It adds those without a table to refused.
// use must not call the set.
func (s *Set[T]) Split(ctx context.Context, batch *message.Batch, i, j int, refused *connectors.RowsError, use func(table T, from, end int) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	var current, none T
	failures := map[string]error{}
	for m := i; m <= j; m++ {
		next, err := none, error(nil)
		if m < j {
			next, err = s.find(ctx, batch, m, failures)
		}

		if err != nil && connectors.Classify(err) != connectors.ClassData {
			return err
		} else if err != nil {
			refused.Add(m, err)
		}

		if next == current {
			continue
		}

		if current != none {
			if err := use(current, i, m); err != nil {
				return err
			}
		}

		current, i = next, m
	}

	return nil
}

// find returns the table of message m. failures keeps a batch from asking for the same missing table again.
func (s *Set[T]) find(ctx context.Context, batch *message.Batch, m int, failures map[string]error) (none T, _ error) {
	name, _, err := s.Names.Of(batch, m)
	if err != nil {
		return none, err
	}

	var source *message.Table
	if s.HasAutoKey {
		source = batch.Row(m).Table
	}

	if s.opened[name] == nil && failures[name] == nil {
		failures[name] = s.open(ctx, name, keyOf(source))
	}

	found := s.opened[name]
	if found == nil {
		s.Names.Forget(name)
		return none, failures[name]
	}

	if source != nil && source != found.source {
		if err := found.checkSource(name, source); err != nil {
			return none, err
		}

		found.source = source
	}

	return found.table, nil
}

// checkSource refuses rows whose key doesn't identify them among the earlier ones. A key is unique only in its
// own table, or among the partitions of one.
func (t *openTable[T]) checkSource(name string, source *message.Table) error {
	if earlier := t.source; earlier != nil && (!source.IsPartition || !earlier.IsPartition) && source.QualifiedName() != earlier.QualifiedName() {
		return BadRecord("%s and %s both go to %q, where rows with equal keys would replace each other (put schema and table into the template; to merge them, name the columns in key)",
			earlier.QualifiedName(), source.QualifiedName(), name)
	}

	if key := keyOf(source); key != nil && t.key != nil && !slices.Equal(slices.Sorted(slices.Values(key)), t.key) {
		return BadRecord("%s has the key %q, but earlier rows for %q had %q (after changing a key, restart the route)", source.QualifiedName(), key, name, t.key)
	}

	return nil
}

func (s *Set[T]) open(ctx context.Context, name string, key []string) error {
	if slices.ContainsFunc(s.Taken, func(taken string) bool { return strings.EqualFold(taken, name) }) {
		return BadRecord("the template gives %q, which is the input, the dlq or the outbox of this route", name)
	}

	table, err := s.Open(ctx, name, key)
	if err != nil {
		return err
	}

	if s.opened == nil {
		s.opened = map[string]*openTable[T]{}
	}

	s.opened[name] = &openTable[T]{table: table, key: slices.Sorted(slices.Values(key))}
	return nil
}

// Forget makes the next record for a table open it again.
func (s *Set[T]) Forget(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	delete(s.opened, name)
	s.Names.Forget(name)
}

// keyOf returns the names of the key columns, or nil if they are unknown.
func keyOf(source *message.Table) []string {
	if source == nil || len(source.Key) == 0 {
		return nil
	}

	return lists.Map(source.Key, func(c int) string { return source.Columns[c].Name })
}

// OtherConfigs returns the configs of the input and the dlq of an output, if they have the type C.
func OtherConfigs[C any](site connectors.Site) (configs []C) {
	if input, ok := destination.InputConfig(site.Spec).(C); ok {
		configs = append(configs, input)
	}

	if site.DeadLetters != nil {
		if letters, ok := site.DeadLetters.Config.(C); ok {
			configs = append(configs, letters)
		}
	}

	return configs
}
