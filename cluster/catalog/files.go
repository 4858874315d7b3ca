package catalog

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/lease"
)

const (
	// maxFileContents is how many definitions of each route the cluster remembers.
	maxFileContents = 50
	// maxGoneRecords is how many deleted routes the cluster remembers, besides the routes of the file.
	maxGoneRecords = 1000
	// secretRounds makes it slow to guess a password from its digest.
	secretRounds = 10_000
	digestBytes  = 16
)

// FileState is what a node remembers about its route file. It has the lease.FileRecord.Stamp of each route
// for which the file had the newest content of the cluster.
type FileState map[string]string

// ApplyOnce applies a file that several nodes have, maybe in different versions. It decides for each route
// alone, and applies a definition only if the cluster hasn't seen it before. So it doesn't undo later changes.
//
// A known definition may come from an outdated node, or from an operator who reverts the file. It is a
// revert if this node had the newest definition before, which state tells. A deleted route returns only with a
// definition that is new in more than its secrets and variables. If only those are new, they may belong to a new
// node and not to a new file. Such a node doesn't undo a later change either.
//
// A definition that was refused is tried again by each call, until somebody changes or deletes the route.
// Of opts, only File, LookupEnv and Overrides apply. The caller passes the returned state to its next call.
func (c *Catalog) ApplyOnce(ctx context.Context, file []byte, opts ApplyOptions, state FileState) ([]Result, FileState, error) {
	defs, _, err := decodeFile(c.cfg.Registry, file, opts.File, opts.LookupEnv, opts.Overrides)
	if err != nil {
		return nil, state, err
	}

	defs = slices.DeleteFunc(defs, func(def definition) bool { return def.Spec.IsDrainer() })
	others, err := c.findNeighbors(ctx, defs...)
	if err != nil {
		return nil, state, err
	}

	routes := make([]fileRoute, len(defs))
	results := applyEach(ctx, defs, func(i int) (Result, error) {
		routes[i] = fileRoute{catalog: c, def: defs[i], others: others, stamp: state[defs[i].Spec.Name]}
		return routes[i].apply(ctx)
	})

	next := FileState{}
	for i, r := range routes {
		next[r.def.Spec.Name], results[i].wanted = r.stamp, sha256.Sum256([]byte(r.def.YAML))
	}

	return results, next, c.trimFileRecords(ctx, next)
}

const (
	reasonChanged  = "it was changed after this definition was applied"
	reasonDeleted  = "it was deleted after this definition was applied"
	reasonOutdated = "a newer file has replaced this definition"
)

// Drift names the routes that now differ from the file for which ApplyOnce has returned results, each with its
// reason. It leaves out refused ones.
func (c *Catalog) Drift(ctx context.Context, results []Result) (drift []string, err error) {
	entries, err := c.List(ctx)
	if err != nil {
		return nil, err
	}

	stored := map[string]string{}
	for _, entry := range entries {
		stored[entry.Name] = entry.Route.Spec
	}

	for _, res := range results {
		spec, exists := stored[res.Route]
		reason := reasonChanged
		switch {
		case res.isRefused(), exists && sha256.Sum256([]byte(spec)) == res.wanted:
			continue
		case !exists:
			reason = reasonDeleted
		case res.Reason == reasonOutdated:
			reason = reasonOutdated
		}

		drift = append(drift, "route "+res.Route+": "+reason)
	}

	return drift, nil
}

// fileRoute is one route in a call of ApplyOnce.
type fileRoute struct {
	catalog *Catalog
	def     definition
	others  neighbors
	stamp   string
}

var errRecordChanged = errors.New("another node was faster")

func (f *fileRoute) apply(ctx context.Context) (Result, error) {
	for range maxTries {
		if res, err := f.try(ctx); !errors.Is(err, errRecordChanged) {
			return res, err
		}
	}

	return Result{}, fmt.Errorf("apply route %s: %w", f.def.Spec.Name, ErrContended)
}

func (f *fileRoute) try(ctx context.Context) (Result, error) {
	record, revision, err := f.readRecord(ctx)
	if err != nil {
		return Result{}, err
	}

	entry, err := f.catalog.findRoute(ctx, f.def.Spec.Name)
	if err != nil {
		return Result{}, err
	}

	content := digestOf(f.def, record.Salt)
	wasRefused := record.RefusedBy == stateOf(entry)
	if n := len(record.Contents); n > 0 && record.Contents[n-1] == content {
		f.stamp = record.Stamp
		if wasRefused {
			return f.applyAndRecord(ctx, entry, record, revision)
		}

		// Somebody has decided. If the route was missing and is deleted again, the refusal must not be retried.
		if record.RefusedBy != "" {
			record.RefusedBy = ""
			if err := f.writeRecord(ctx, record, revision); err != nil {
				return Result{}, err
			}
		}

		return f.skip(ctx, entry, reasonChanged)
	}

	isKnown := slices.ContainsFunc(record.Contents, func(seen lease.FileContent) bool {
		return seen.Outline == content.Outline || seen.Spec == content.Spec
	})
	if isKnown && f.stamp != record.Stamp {
		if reason := f.whyNotNewest(entry, record, content); reason != "" {
			return f.skip(ctx, entry, reason)
		}
	}

	isDeleted := entry == nil && !wasRefused && isKnown
	wasReplaced := false
	if revision == 0 && entry != nil {
		if wasReplaced, err = f.wasReplaced(ctx, *entry); err != nil {
			return Result{}, err
		}
	}

	record.Contents = append(slices.DeleteFunc(record.Contents, func(seen lease.FileContent) bool { return seen == content }), content)
	record.Contents = record.Contents[max(0, len(record.Contents)-maxFileContents):]
	record.Stamp, record.RefusedBy = randomID(), ""
	if !isDeleted && !wasReplaced {
		return f.applyAndRecord(ctx, entry, record, revision)
	}

	if err := f.writeRecord(ctx, record, revision); err != nil {
		return Result{}, err
	}

	return f.skip(ctx, entry, reasonChanged)
}

// whyNotNewest decides about a known outline from a node that didn't have the newest content. It returns "" if
// the content is to become the newest.
func (f *fileRoute) whyNotNewest(entry *Entry, record lease.FileRecord, content lease.FileContent) string {
	newest, wasRefused := record.Contents[len(record.Contents)-1], record.RefusedBy == stateOf(entry)
	switch {
	case entry != nil && entry.Route.Spec == f.def.YAML && !wasRefused:
		return "" // somebody has applied it by hand
	case content.Outline != newest.Outline, slices.Contains(record.Contents, content):
		return reasonOutdated
	case wasRefused, entry != nil && isDigestOf(entry.Route.Spec, record.Salt, newest.Spec):
		return "" // the route is as the file left it, and gets new secrets or variables
	}

	return reasonChanged
}

// applyAndRecord writes the route and its record in one transaction. So a crash can't separate them, and of two
// nodes only one applies the content.
func (f *fileRoute) applyAndRecord(ctx context.Context, entry *Entry, record lease.FileRecord, revision int64) (Result, error) {
	isRetry := record.RefusedBy != ""
	record.RefusedBy = ""
	res, refusal := f.catalog.applyOne(ctx, f.def, f.others, ApplyOptions{with: f.recordWrite(record, revision)})
	switch {
	case refusal == nil && res.Outcome != Unchanged:
		f.stamp = record.Stamp
		return res, nil
	case errors.Is(refusal, ErrContended):
		return res, errRecordChanged
	case errors.Is(refusal, lease.ErrUnavailable), refusal != nil && isRetry:
		return res, refusal
	case refusal != nil:
		record.RefusedBy = stateOf(entry)
	}

	if err := f.writeRecord(ctx, record, revision); err != nil {
		return res, err
	}

	return res, refusal
}

// skip leaves a route as it is. reason is for one that exists, and differs from the file.
func (f *fileRoute) skip(ctx context.Context, entry *Entry, reason string) (Result, error) {
	res := Result{Route: f.def.Spec.Name, Outcome: Skipped, Reason: reason}
	if entry == nil {
		res.Reason = reasonDeleted
		return res, nil
	}

	if res.Generation = entry.Route.Generation; entry.Route.Spec == f.def.YAML {
		res.Outcome, res.Reason = Unchanged, ""
	}

	// A node may have crashed between an intake and its drainer.
	if spec := f.catalog.storedOutboxSpec(entry); spec != nil && !spec.IsDrainer() {
		return res, f.catalog.applyDrainer(ctx, definition{Spec: spec})
	}

	return res, nil
}

// wasReplaced reports whether the definition is an earlier version of a route that no file has had yet.
func (f *fileRoute) wasReplaced(ctx context.Context, entry Entry) (bool, error) {
	if entry.Route.Spec == f.def.YAML {
		return false, nil
	}

	versions, err := f.catalog.readVersions(ctx, entry)
	return slices.ContainsFunc(versions, func(version lease.Version) bool { return version.Spec == f.def.YAML }), err
}

// readRecord returns a new record with the revision 0 if there is none.
func (f *fileRoute) readRecord(ctx context.Context) (record lease.FileRecord, revision int64, err error) {
	kv, _, err := f.catalog.cfg.Coordinator.Get(ctx, f.catalog.cfg.Keys.FileRecord(f.def.Spec.Name))
	if err == nil && kv == nil {
		return lease.FileRecord{Salt: randomID()}, 0, nil
	}

	if err == nil {
		record, err = lease.Decode[lease.FileRecord](kv.Value)
	}

	if err != nil {
		return record, 0, fmt.Errorf("route %s: read which files were applied: %w", f.def.Spec.Name, err)
	}

	return record, kv.ModRevision, nil
}

func (f *fileRoute) recordWrite(record lease.FileRecord, revision int64) transaction {
	key := f.catalog.cfg.Keys.FileRecord(f.def.Spec.Name)
	return transaction{[]lease.Compare{lease.ModRevisionIs(key, revision)}, []lease.Op{lease.Put(key, lease.Encode(record))}}
}

func (f *fileRoute) writeRecord(ctx context.Context, record lease.FileRecord, revision int64) error {
	ok, err := f.catalog.commit(ctx, f.recordWrite(record, revision))
	if err != nil {
		return fmt.Errorf("route %s: record the file: %w", f.def.Spec.Name, err)
	}

	if !ok {
		return errRecordChanged
	}

	f.stamp = record.Stamp
	return nil
}

// stateOf returns a value for lease.FileRecord.RefusedBy.
func stateOf(entry *Entry) string {
	if entry == nil {
		return "absent"
	}

	return fmt.Sprintf("%s/%d", entry.Route.UID, entry.version().Generation)
}

func digestOf(def definition, salt string) lease.FileContent {
	outline, rounds := def.Spec.Outline(), secretRounds
	if outline == def.YAML {
		rounds = 1
	}

	return lease.FileContent{Outline: digest(outline, salt, 1), Spec: digest(def.YAML, salt, rounds)}
}

// isDigestOf checks a lease.FileContent.Spec. A stored spec doesn't tell whether it had variables.
func isDigestOf(spec, salt, sum string) bool {
	return sum == digest(spec, salt, 1) || sum == digest(spec, salt, secretRounds)
}

func digest(text, salt string, rounds int) string {
	sum, _ := pbkdf2.Key(sha256.New, text, []byte(salt), rounds, digestBytes) // it fails only for other sizes
	return hex.EncodeToString(sum)
}

// trimFileRecords forgets the oldest routes that are neither in the file nor in the cluster.
func (c *Catalog) trimFileRecords(ctx context.Context, inFile FileState) error {
	records, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.FileRecords())
	if err != nil || len(records) <= maxGoneRecords+len(inFile) {
		return err
	}

	entries, err := c.List(ctx)
	if err != nil {
		return err
	}

	isUsed := map[string]bool{}
	for name := range inFile {
		isUsed[c.cfg.Keys.FileRecord(name)] = true
	}

	for _, entry := range entries {
		isUsed[c.cfg.Keys.FileRecord(entry.Name)] = true
	}

	records = slices.DeleteFunc(records, func(kv lease.KV) bool { return isUsed[kv.Key] })
	slices.SortFunc(records, func(a, b lease.KV) int { return int(a.ModRevision - b.ModRevision) })
	for oldest := range slices.Chunk(records[:max(0, len(records)-maxGoneRecords)], maxTxnOps) {
		var txn transaction
		for _, kv := range oldest {
			txn = txn.and(transaction{[]lease.Compare{lease.ModRevisionIs(kv.Key, kv.ModRevision)}, []lease.Op{lease.Delete(kv.Key)}})
		}

		if _, err := c.commit(ctx, txn); err != nil {
			return err
		}
	}

	return nil
}
