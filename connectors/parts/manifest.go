package parts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/stateformat"
)

// Manifest says which route owns the parts in a directory. The first route that writes there
// creates it. With existing_parts: skip, another route can take the directory over.
type Manifest struct {
	V        int    `json:"v"`
	Route    string `json:"route"`
	RouteUID string `json:"route_uid"`
	Series   string `json:"series"`
	Cluster  string `json:"cluster_uid,omitempty"`
}

// manifestFormat is the version of manifests, and of the names of the parts beside them.
const manifestFormat = 1

// CheckManifest refuses the content of a manifest that a newer release wrote.
func CheckManifest(name string, content []byte) error {
	var head struct {
		V int `json:"v"`
	}

	_ = json.Unmarshal(content, &head) // the caller reports damage
	return stateformat.Check("the manifest "+name, head.V, manifestFormat)
}

// NewManifest returns the manifest of the route that holds the claim.
func NewManifest(claim connectors.Claim) *Manifest {
	return &Manifest{V: manifestFormat, Route: claim.Route, RouteUID: claim.RouteUID, Series: claim.Series, Cluster: claim.Record.ClusterUID}
}

// SameLineage reports whether both name the same route, without a reset in between.
func (m *Manifest) SameLineage(o *Manifest) bool {
	return m.RouteUID == o.RouteUID && m.Series == o.Series
}

// adoption lists the parts that a lineage found when it took a directory over. Their records are
// covered. It is written once, before the lineage's first part, so it never contains the lineage's
// own parts.
type adoption struct {
	V        int                   `json:"v"`
	RouteUID string                `json:"route_uid"`
	Series   string                `json:"series"`
	From     string                `json:"from"` // the previous route
	Parts    map[string][][2]int64 `json:"parts"`
}

const manifestName = ManifestStem + ".json"

func adoptionName(m *Manifest) string {
	return ManifestStem + "-" + url.PathEscape(m.RouteUID) + "-" + url.PathEscape(m.Series) + ".json"
}

// ownPlace makes sure that the place belongs to this lineage. It returns the ranges of this
// partition that an earlier lineage wrote. Concurrent callers of one lineage get the same answer.
func (w *inventory) ownPlace(ctx context.Context) ([]connectors.Range, error) {
	own := NewManifest(w.claim)
	there, err := w.readManifest(ctx)
	if err != nil {
		return nil, err
	}

	if there == nil {
		others, err := w.hasParts(ctx)
		if err != nil {
			return nil, err
		}

		if !others {
			if err := w.createJSON(ctx, manifestName, own); err != nil {
				return nil, err
			}
		}

		// Read it back: another partition's run, or another route, may have been faster.
		if there, err = w.readManifest(ctx); err != nil {
			return nil, err
		}
	}

	if there == nil || !there.SameLineage(own) {
		if w.claim.Spec.ExistingParts != "skip" {
			return nil, w.foreignError(describeLineage(there, own))
		}

		if err := w.adoptPlace(ctx, there, own); err != nil {
			return nil, err
		}
	}

	covered, err := w.readAdoption(ctx, own)
	position, _ := w.claim.Record.Position.Number()
	if w.claim.Spec.InputCapabilities().Consumes && len(covered) > 0 && covered[len(covered)-1].Last >= position {
		//advice:none it says why the setting is refused
		return nil, w.foreignError("holds earlier parts of partition " + w.claim.Partition.ID +
			", so existing_parts: skip would skip new records, and the input would remove them")
	}

	return covered, err
}

// foreignError refuses the place because of what it holds.
func (w *inventory) foreignError(holds string) error {
	hint := remedy.PartsOfAnotherRoute()
	if w.claim.Spec.InputCapabilities().Consumes {
		hint = "write to another directory, in a route with --position keep; the parts here stay valid"
	}

	return &connectors.Error{
		Class: connectors.ClassForeign,
		Err:   ForeignError(fmt.Sprintf("%s: route %s: %s %s", w.options.Sink, w.claim.Route, w.place, holds)),
		Hint:  hint,
	}
}

// mayHaveOwner reports whether a writer of shared parts must leave the plain names to an owner. Owners
// write flat names by default, so one may come later.
func (w *inventory) mayHaveOwner(ctx context.Context) (bool, error) {
	if w.options.DateLayout == "" {
		return true, nil
	}

	_, _, err := w.labels.Stat(ctx, manifestName)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, w.wrapError("look for "+manifestName, err)
	}

	return err == nil, nil
}

// ForeignError is checkpoint.ErrForeign with another text.
type ForeignError string

func (e ForeignError) Error() string { return string(e) }

func (e ForeignError) Is(target error) bool { return target == checkpoint.ErrForeign }

// describeLineage says who owns the parts.
func describeLineage(there, own *Manifest) string {
	switch {
	case there == nil:
		return "holds parts without a manifest, so nobody knows which route wrote them"
	case there.RouteUID == own.RouteUID:
		return "holds parts from before the position of this route was reset"
	case there.Route == own.Route:
		return fmt.Sprintf("holds the parts of an earlier copy, or of another route of the same name (uid %s)", there.RouteUID)
	}

	return fmt.Sprintf("holds the parts of route %s (uid %s)", there.Route, there.RouteUID)
}

func (w *inventory) adoptPlace(ctx context.Context, there, own *Manifest) error {
	a := adoption{V: manifestFormat, RouteUID: own.RouteUID, Series: own.Series, Parts: map[string][][2]int64{}}
	if there != nil {
		a.From = there.Route
	}

	err := w.labels.EachPart(ctx, partStem, func(name string, _ int64) error {
		if key, r, ok := parseOwnedPart(name); ok {
			a.Parts[key] = append(a.Parts[key], [2]int64{r.First, r.Last})
		}

		return nil
	})
	if err != nil {
		return w.wrapError("list", err)
	}

	isOtherInput := len(a.Parts) > 0
	for key, rs := range a.Parts {
		a.Parts[key] = mergeRanges(rs)
		isOtherInput = isOtherInput && sourceOfKey(key) != sourceOfKey(w.key)
	}

	// Other inputs name a source for each file or topic, so a new name is expected there.
	if isOtherInput && w.isChanging && w.claim.Log != nil {
		w.claim.Log.Warn("existing parts are from another input, or one with other partitions: no record is skipped, so some may be written twice",
			"place", w.place.String(), logging.Surprise)
	}

	if err := w.createJSON(ctx, adoptionName(own), &a); err != nil {
		return err
	}

	// This step refuses the old lineage. After a crash before it, the next run starts over.
	if err := w.place.Replace(ctx, manifestName, EncodeManifest(own)); err != nil {
		return w.wrapError("write manifest", err)
	}

	return nil
}

// sourceOfKey removes the partition's number.
func sourceOfKey(key string) string { return strings.TrimRight(key, "0123456789") }

// mergeRanges sorts ranges and joins those that touch.
func mergeRanges(rs [][2]int64) [][2]int64 {
	slices.SortFunc(rs, func(a, b [2]int64) int { return slices.Compare(a[:], b[:]) })
	out := rs[:0]
	for _, r := range rs {
		if n := len(out); n > 0 && r[0]-1 <= out[n-1][1] {
			out[n-1][1] = max(out[n-1][1], r[1])
			continue
		}

		out = append(out, r)
	}

	return out
}

func (w *inventory) readManifest(ctx context.Context) (*Manifest, error) {
	var m Manifest
	found, err := w.readJSON(ctx, manifestName, &m)
	if !found || err != nil {
		return nil, err
	}

	return &m, nil
}

func (w *inventory) readAdoption(ctx context.Context, own *Manifest) ([]connectors.Range, error) {
	var a adoption
	if _, err := w.readJSON(ctx, adoptionName(own), &a); err != nil {
		return nil, err
	}

	var out []connectors.Range
	for _, r := range a.Parts[w.key] {
		out = append(out, connectors.Range{First: r[0], Last: r[1]})
	}

	return out, nil
}

func (w *inventory) readJSON(ctx context.Context, name string, v any) (found bool, err error) {
	b, err := w.place.Read(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}

	if err != nil {
		return false, w.wrapError("read "+name, err)
	}

	if err := CheckManifest(name+" in "+w.place.String(), b); err != nil {
		return false, fmt.Errorf("%s: %w", w.options.Sink, err)
	}

	if err := json.Unmarshal(b, v); err != nil {
		return false, connectors.Permanent(fmt.Errorf("%s: %s in %s: %w", w.options.Sink, name, w.place, err), "restore it, or write to another directory")
	}

	return true, nil
}

// createJSON writes v as JSON to a new file. It keeps an existing file of that name.
func (w *inventory) createJSON(ctx context.Context, name string, v any) error {
	if err := w.place.Create(ctx, name, EncodeManifest(v)); err != nil {
		return w.wrapError("create "+name, err)
	}

	return nil
}

// EncodeManifest returns a manifest as text.
func EncodeManifest(v any) []byte {
	b, _ := json.MarshalIndent(v, "", " ") // its types can't fail
	return append(b, '\n')
}

// hasParts reports whether the directory has parts of any owner.
func (w *inventory) hasParts(ctx context.Context) (bool, error) {
	found := errors.New("found")
	err := w.labels.EachPart(ctx, partStem, func(name string, _ int64) error {
		if _, _, ok := parseOwnedPart(name); ok {
			return found
		}

		return nil
	})
	if errors.Is(err, found) {
		return true, nil
	}

	if err != nil {
		return false, w.wrapError("list", err)
	}

	return false, nil
}
