package middleware

import (
	"container/list"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// LookupCache configures the cache of a lookup.
type LookupCache struct {
	TTL        time.Duration `yaml:"ttl" required:"true" min:"1ms" doc:"How long an answer is used, such as 5m."`
	MissTTL    time.Duration `yaml:"miss_ttl" default:"0s" min:"0s" doc:"How long to remember that the service found nothing. By default, the next batch asks again."`
	Key        string        `yaml:"key" template:"true" doc:"A template with all values that decide the answer, such as ${payload:user_id}. With get, the default is the request itself."`
	MaxEntries int           `yaml:"max_entries" default:"10000" min:"1" doc:"The most answers that each node keeps. Those that were unused for longest go first."`
	MaxBytes   route.Bytes   `yaml:"max_bytes" default:"16MiB" min:"1" doc:"The most memory for them. It comes on top of --memory."`

	key *route.Template
}

// readingService is the config of an output that only reads when it answers a lookup.
type readingService interface {
	// CheckLookup refuses the settings that are for writing.
	CheckLookup() error
}

// compileCache checks the cache of an entry whose other keys are valid.
func (e *LookupEntry) compileCache() (err error) {
	_, isReading := e.From.Config.(readingService)

	switch c := e.Cache; {
	case c == nil:
	case !isReading && !e.usesGet() && !e.From.SinkCapabilities().OnlyAnswers:
		return &route.ConfigError{Field: "cache", Msg: "would skip requests that may write", Hint: "use it with get, or with a query that only reads"}
	case c.Key == "" && e.Get == "":
		return &route.ConfigError{Field: "cache.key", Msg: "is required without get", Hint: "name the values that decide the answer, such as ${payload:user_id}"}
	case c.Key != "":
		if c.key, err = route.CompileTemplate(c.Key); err != nil {
			return &route.ConfigError{Field: "cache.key", Msg: err.Error()}
		}

		if len(c.key.Tokens()) == 0 {
			return &route.ConfigError{Field: "cache.key", Msg: "is the same for all records", Hint: "write a template, such as ${payload:user_id}"}
		}
	}

	return nil
}

// answerCache has the answers of one entry, for all workers of a node.
type answerCache struct {
	config *LookupCache

	mu      sync.Mutex
	entries map[string]*list.Element
	byUse   list.List // of *cachedAnswer, the last used one first
	bytes   int64
}

type cachedAnswer struct {
	answer  // its text never changes
	key     string
	expires time.Time
}

// size includes what the list and the map need for it.
func (a *cachedAnswer) size() int64 { return int64(len(a.key) + len(a.text) + 200) }

// newAnswerCache returns nil if config is nil.
func newAnswerCache(config *LookupCache) *answerCache {
	if config == nil {
		return nil
	}

	return &answerCache{config: config, entries: map[string]*list.Element{}}
}

func (c *answerCache) get(key []byte, now time.Time) (_ answer, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	element := c.entries[string(key)]
	if element == nil || !now.Before(element.Value.(*cachedAnswer).expires) {
		return answer{}, false
	}

	c.byUse.MoveToFront(element)

	return element.Value.(*cachedAnswer).answer, true
}

// put copies an answer. Its age counts from askedAt, so that a slow request doesn't make it last longer.
func (c *answerCache) put(key string, a answer, askedAt time.Time) {
	ttl := c.config.TTL
	if !a.found {
		ttl = c.config.MissTTL
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if old := c.entries[key]; old != nil {
		c.remove(old)
	}

	cached := &cachedAnswer{answer: a, key: key, expires: askedAt.Add(ttl)}
	if ttl == 0 || cached.size() > int64(c.config.MaxBytes) {
		return
	}

	cached.text = slices.Clone(a.text)
	c.entries[key] = c.byUse.PushFront(cached)
	c.bytes += cached.size()

	for len(c.entries) > c.config.MaxEntries || c.bytes > int64(c.config.MaxBytes) {
		c.remove(c.byUse.Back())
	}
}

func (c *answerCache) remove(element *list.Element) {
	cached := c.byUse.Remove(element).(*cachedAnswer)
	delete(c.entries, cached.key)
	c.bytes -= cached.size()
}

// cacheUse is what one worker knows about the cache during a batch.
type cacheUse struct {
	cache     *answerCache // nil if there is none
	askedAt   time.Time
	key       []byte
	askers    map[string]int // the message that asks for each key
	followers []follower
}

// follower is a message that takes the answer of an earlier one in its batch.
type follower struct{ message, asker int }

// beginCacheUse prepares for the next batch.
func (q *question) beginCacheUse() {
	if q.cache != nil {
		q.askedAt, q.askers, q.followers = time.Now(), map[string]int{}, q.followers[:0]
	}
}

// needsRequest reports whether message i must ask the service. It needs the path and the query of the message.
func (q *question) needsRequest(b *message.Batch, i int, options route.RenderOptions) bool {
	if q.cache == nil || !q.makeCacheKey(b, i, options) {
		return true
	}

	if asker, ok := q.askers[string(q.key)]; ok {
		q.followers = append(q.followers, follower{i, asker})
		return false
	}

	if cached, ok := q.cache.get(q.key, q.askedAt); ok {
		q.answers[i] = cached
		return false
	}

	q.askers[string(q.key)] = i

	return true
}

// makeCacheKey returns false if the message lacks a value for it.
func (q *question) makeCacheKey(b *message.Batch, i int, options route.RenderOptions) (ok bool) {
	if template := q.entry.Cache.key; template != nil {
		key, err := template.AppendEach(q.key[:0], b, i, route.RenderOptions{Identity: q.identity}, func(_ *route.Token, text []byte, from int) ([]byte, error) {
			return endKeyPart(text, from), nil
		})
		q.key = key

		return err == nil
	}

	q.key = endKeyPart(append(append(append(q.key[:0], q.path...), '?'), q.query...), 0)
	for _, field := range q.entry.metadata {
		from := len(q.key)
		q.key, _ = field.value.Append(q.key, b, i, options)
		q.key = endKeyPart(q.key, from)
	}

	return true
}

// endKeyPart appends the length of key[from:], so that the values 1 and 23 have another key than 12 and 3.
func endKeyPart(key []byte, from int) []byte {
	return binary.BigEndian.AppendUint32(key, uint32(len(key)-from))
}

// shareAnswers passes the answers of a batch to the followers and to the cache. A refusal is not cached.
func (q *question) shareAnswers() {
	for _, f := range q.followers {
		q.answers[f.message], q.refused[f.message] = q.answers[f.asker], q.refused[f.asker]
	}

	for key, asker := range q.askers {
		if q.refused[asker] == nil {
			q.cache.put(key, q.answers[asker], q.askedAt)
		}
	}

	q.askers = nil
}
