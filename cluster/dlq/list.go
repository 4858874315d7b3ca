package dlq

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Limits of an answer (invariant 8).
const (
	// MaxListed is how many letters a listing counts. Their ids are in memory, since a dlq may have a letter twice.
	MaxListed = 1_000_000
	// MaxShown and maxShownBytes limit Show.
	MaxShown      = 1000
	maxShownBytes = 8 << 20
	maxGroups     = 1000
)

// Selection selects the letters that meet all of its conditions.
type Selection struct {
	// Filter is an expression over the payload and the metadata of a letter.
	Filter string `json:"filter,omitempty"`
	// Reason is the id of a Group, or a part of the error.
	Reason string `json:"reason,omitempty"`
	// IDs are ids of letters, or their beginnings.
	IDs []string `json:"ids,omitempty"`
}

// ListRequest asks for a Listing.
type ListRequest struct {
	Selection
	// WithIDs asks for Listing.IDs.
	WithIDs bool `json:"with_ids,omitempty"`
}

// Listing counts the selected letters.
type Listing struct {
	// DLQs names the files, tables and topics that were read.
	DLQs    []string `json:"dlqs"`
	Letters int      `json:"letters"`
	// Groups starts with the largest one.
	Groups []Group `json:"groups"`
	// Routes has the place of one letter for each route or copy, for up to 1,000 of them.
	Routes map[string]string `json:"routes"`
	// IDs has the letters in the order of the dlq.
	IDs []letter.Key `json:"ids,omitempty"`
	// Notes says which letters were left out, and why.
	Notes []string `json:"notes,omitempty"`
}

// Group counts the letters that one step has refused for one cause.
type Group struct {
	// ID selects the reason, see Selection.
	ID string `json:"id"`
	// Reason has … in place of values and positions, unless they are the same in all letters.
	Reason  string    `json:"reason"`
	Entry   string    `json:"entry"`
	Letters int       `json:"letters"`
	Oldest  time.Time `json:"oldest,omitzero"`
	Newest  time.Time `json:"newest,omitzero"`
}

func groupID(pattern string) string {
	digest := sha256.Sum256([]byte(pattern))
	return fmt.Sprintf("%x", digest[:4])
}

// List groups the selected letters by their reason.
func (q *Queue) List(ctx context.Context, req ListRequest) (Listing, error) {
	listing := Listing{Routes: map[string]string{}}
	groups := groupSet{}
	notes, err := q.scan(ctx, req.Selection, func(key letter.Key, l *letter.Letter) bool {
		groups.add(l)
		if len(listing.Routes) < maxGroups {
			listing.Routes[l.Route()] = l.Metadata[letter.MetaPlace]
		}

		if listing.Letters++; req.WithIDs {
			listing.IDs = append(listing.IDs, key)
		}

		return true
	})

	for _, p := range q.places {
		listing.DLQs = append(listing.DLQs, p.name)
	}

	listing.Groups, listing.Notes = groups.sorted(), notes
	return listing, err
}

type groupKey struct{ pattern, entry string }

type groupSet map[groupKey]*Group

func (s groupSet) add(l *letter.Letter) {
	key := groupKey{letter.Pattern(l.Reason()), l.Entry()}
	id := groupID(key.pattern)
	if s[key] == nil && len(s) >= maxGroups {
		key, id = groupKey{pattern: "(other reasons)"}, ""
	}

	group := s[key]
	if group == nil {
		group = &Group{ID: id, Reason: l.Reason(), Entry: key.entry, Oldest: l.Time()}
		s[key] = group
	}

	if group.Letters++; group.Reason != l.Reason() || id == "" || len(group.Reason) > 2*len(key.pattern) {
		group.Reason = key.pattern
	}

	if at := l.Time(); at.After(group.Newest) {
		group.Newest = at
	} else if at.Before(group.Oldest) {
		group.Oldest = at
	}
}

func (s groupSet) sorted() []Group {
	groups := make([]Group, 0, len(s))
	for _, group := range s {
		groups = append(groups, *group)
	}

	slices.SortFunc(groups, func(a, b Group) int {
		return cmp.Or(cmp.Compare(b.Letters, a.Letters), cmp.Compare(a.Reason, b.Reason), cmp.Compare(a.Entry, b.Entry))
	})

	return groups
}

// ShowRequest asks for the first Limit letters of a selection.
type ShowRequest struct {
	Selection
	Limit int `json:"limit"`
}

// Shown has letters.
type Shown struct {
	Letters []Letter `json:"letters"`
	// More means that the selection has further letters.
	More  bool     `json:"more"`
	Notes []string `json:"notes,omitempty"`
}

// Letter is a dead letter with the message that a replay would send.
type Letter struct {
	ID        letter.Key `json:"id"`
	Reason    string     `json:"reason"`
	Entry     string     `json:"entry"`
	Route     string     `json:"route"`
	Place     string     `json:"place"`
	Time      time.Time  `json:"time,omitzero"`
	Table     string     `json:"table,omitempty"`
	Operation string     `json:"operation,omitempty"`
	Key       *Value     `json:"key,omitempty"`
	Metadata  []Pair     `json:"metadata,omitempty"`
	Payload   Value      `json:"payload"`
	// Damage says why key, metadata and operation are missing.
	Damage string `json:"damage,omitempty"`
}

// Value has either text or, if that isn't UTF-8, bytes.
type Value struct {
	Text   *string `json:"text,omitempty"`
	Base64 []byte  `json:"base64,omitempty"`
}

func newValue(raw []byte) Value {
	if text := string(raw); utf8.ValidString(text) {
		return Value{Text: &text}
	}

	return Value{Base64: slices.Clone(raw)}
}

// Pair is one piece of metadata.
type Pair struct {
	Name string `json:"name"`
	Value
}

// Show returns the first letters of a selection.
func (q *Queue) Show(ctx context.Context, req ShowRequest) (shown Shown, err error) {
	if req.Limit < 1 || req.Limit > MaxShown {
		return shown, &RequestError{fmt.Sprintf("the limit must be between 1 and %d", MaxShown)}
	}

	var restorer letter.Restorer
	batch, size := message.NewBatch(), 0
	shown.Letters = []Letter{}
	shown.Notes, err = q.scan(ctx, req.Selection, func(_ letter.Key, l *letter.Letter) bool {
		if shown.More = len(shown.Letters) == req.Limit || size >= maxShownBytes; shown.More {
			return false
		}

		view := viewLetter(l, &restorer, batch)
		shown.Letters, size = append(shown.Letters, view), size+max(batch.Bytes(), len(l.Payload))+len(view.Reason)
		return true
	})

	return shown, err
}

func (l *Letter) describe(batch *message.Batch) {
	if key := batch.Key(0); key != nil {
		l.Key = new(newValue(key))
	}

	if row := batch.Row(0); row.Table != nil && row.Table.Name != "" {
		l.Table, l.Operation = row.Table.QualifiedName(), row.Op.String()
	} else if row.Op != message.OpRead {
		l.Operation = row.Op.String()
	}

	for n := range batch.MetaLen(0) {
		name, value := batch.MetaAt(0, n)
		l.Metadata = append(l.Metadata, Pair{string(name), newValue(value)})
	}
}

// scan visits each selected letter once, until visit returns false.
func (q *Queue) scan(ctx context.Context, selection Selection, visit func(letter.Key, *letter.Letter) bool) (notes []string, err error) {
	s, err := newSelector(selection)
	if err != nil {
		return nil, err
	}

	notes = slices.Clone(q.notes)
	seen, foreign, continues := map[letter.Key]struct{}{}, 0, true
	for _, p := range q.places {
		err := letter.ReadWhile(ctx, p, func(l *letter.Letter) bool {
			if !q.belongs(l) {
				foreign++
				return true
			}

			key := l.Key()
			if _, repeats := seen[key]; repeats || !s.matches(key, l) {
				return true
			}

			if continues = len(seen) < MaxListed; !continues {
				notes = append(notes, fmt.Sprintf("a command takes the first %d dead letters, and there are more", MaxListed))
				return false
			}

			seen[key] = struct{}{}
			continues = visit(key, l)
			return continues
		})
		if err != nil || !continues {
			return notes, err
		}
	}

	if foreign > 0 {
		notes = append(notes, "left out "+wording.Count(foreign, "dead letter")+" of other routes")
	}

	return append(notes, s.notes()...), nil
}

// selector applies a Selection.
type selector struct {
	reason string
	filter *route.Filter // nil selects all
	// prefixes has true for the ids that a letter has matched.
	prefixes map[string]bool

	restorer  letter.Restorer
	batch     *message.Batch
	undecided int
	firstErr  error // of the filter
}

const minIDDigits = 6

var idPrefix = regexp.MustCompile(fmt.Sprintf(`^[0-9a-f]{%d,%d}$`, minIDDigits, 2*len(letter.Key{})))

func newSelector(selection Selection) (s *selector, err error) {
	s = &selector{reason: selection.Reason, prefixes: map[string]bool{}, batch: message.NewBatch()}
	for _, id := range selection.IDs {
		if !idPrefix.MatchString(id) {
			return nil, &RequestError{fmt.Sprintf("%.40q is not the id of a dead letter (use at least its first %d digits, as mqbctl dlq show prints them)", id, minIDDigits)}
		}

		s.prefixes[id] = false
	}

	if selection.Filter != "" {
		if s.filter, err = route.CompileFilter(selection.Filter); err != nil {
			return nil, &RequestError{"filter: " + err.Error()}
		}
	}

	return s, nil
}

func (s *selector) matches(key letter.Key, l *letter.Letter) bool {
	if len(s.prefixes) > 0 && !s.matchesID(key.String()) {
		return false
	}

	if !strings.Contains(l.Reason(), s.reason) && groupID(letter.Pattern(l.Reason())) != s.reason {
		return false
	}

	return s.filter == nil || s.matchesFilter(l)
}

func (s *selector) matchesID(id string) (matches bool) {
	for digits := minIDDigits; digits <= len(id); digits++ {
		if _, ok := s.prefixes[id[:digits]]; ok {
			s.prefixes[id[:digits]], matches = true, true
		}
	}

	return matches
}

// matchesFilter gives the filter the record's message, with the metadata of its letter.
func (s *selector) matchesFilter(l *letter.Letter) (matches bool) {
	s.batch.Clear()
	err := s.restorer.Restore(s.batch, l, 0)
	if err == nil {
		for name, value := range l.Metadata {
			if _, has := s.batch.Meta(0, name); !has {
				s.batch.AddText(name, value)
			}
		}

		matches, err = s.filter.Match(s.batch, 0)
	}

	if err != nil {
		s.undecided, s.firstErr = s.undecided+1, cmp.Or(s.firstErr, err)
	}

	return matches && err == nil
}

func (s *selector) notes() (notes []string) {
	if s.undecided > 0 {
		notes = append(notes, fmt.Sprintf("left out %s on which the filter failed: %v", wording.Count(s.undecided, "dead letter"), s.firstErr))
	}

	for _, id := range slices.Sorted(maps.Keys(s.prefixes)) {
		if !s.prefixes[id] {
			notes = append(notes, "no dead letter has the id "+id)
		}
	}

	return notes
}
