package pgrestore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/replica/schema/pgschema"
)

// originsItem is the item of the target's state that has the origins.
const originsItem = "schema"

// origins has a hash for the name of each object and role that a command has seen in the source. If only the target has such
// an object later, the source has dropped it.
type origins map[string]bool

func hashOf(name ...any) string {
	sum := sha256.Sum256(fmt.Appendln(nil, name...))
	return hex.EncodeToString(sum[:8])
}

// originsOf also recognizes a member after its table was renamed. The sync makes an index of a unique constraint.
func (p *plan) originsOf(o *object) []string {
	switch {
	case hasIndex(o):
		return []string{hashOf(postgres.QuoteName(o.FullName()))}
	case o.Parent == nil || p.wanted(o.Parent) == nil:
		return []string{hashOf(o.Key())}
	}

	return []string{hashOf(o.Key()), hashOf(p.wanted(o.Parent).OID, o.Kind, cmp.Or(o.Name, strings.TrimPrefix(o.Identity, o.Parent.Identity)))}
}

func (p *plan) addOrigins(hashes []string) {
	for _, hash := range hashes {
		p.origins[hash] = true
	}
}

func (p *plan) isFromSource(o *object) bool {
	return slices.ContainsFunc(p.originsOf(o), func(hash string) bool { return p.origins[hash] })
}

func (p *plan) readOrigins(ctx context.Context) error {
	stored, err := p.storedOrigins(ctx)
	p.origins = origins{}
	for _, o := range p.Source.Objects {
		if o.Class != 0 && !hasValues(o) {
			p.addOrigins(p.originsOf(o))
		}

		for _, role := range quotedName.FindAllString(o.Properties["owner"]+" "+o.Properties["rights"], -1) {
			p.origins[hashOf("role", role)] = true
		}
	}

	p.addOrigins(stored)
	if p.storedCount = len(stored); err != nil {
		return err
	}

	var names []string
	for _, o := range ofKind(p.Target.Objects, pgschema.KindSchema, pgschema.KindType, "extension") {
		if p.wanted(o) == nil && len(p.Handover.Owned) > 0 {
			names = append(names, madeItemOf(o))
		}
	}

	if names != nil {
		_, p.made, err = p.session.State(ctx, names...)
	}

	return err
}

func madeItemOf(o *object) string {
	if o.Kind == pgschema.KindType {
		return postgres.MadeItem(o.Kind, strconv.FormatUint(uint64(o.OID), 10))
	}

	return postgres.MadeItem(o.Kind, o.Name)
}

// storedOrigins ignores what a dropped sync has left.
func (p *plan) storedOrigins(ctx context.Context) ([]string, error) {
	if len(p.Handover.Owned) == 0 {
		return nil, nil
	}

	_, items, err := p.session.State(ctx, originsItem)
	return strings.Fields(string(items[originsItem])), err
}

// originSteps also stores the leftovers, since the steps remove what shows that they are.
func (p *plan) originSteps() []db.Step {
	for o := range p.stale {
		if o.Parent == nil {
			p.addOrigins(p.originsOf(o))
		}
	}

	if len(p.origins) == p.storedCount {
		return nil
	}

	items := map[string][]byte{originsItem: []byte(strings.Join(slices.Sorted(maps.Keys(p.origins)), " "))}
	return []db.Step{{
		Statement: advice("Remember the objects of the source, to tell them from your own later"),
		Run:       func(ctx context.Context) error { return p.session.Commit(ctx, db.Update{Items: items}) },
	}}
}

// retiredName matches the name of an object that has given way to another.
var retiredName = regexp.MustCompile(`_dropped_\d+$`)

// isLeftover reports whether an object that only the target has is not the user's own.
func (p *plan) isLeftover(o *object) bool {
	top := topOf(o)
	table, isOwned := p.Handover.Owned[top.FullName()]
	isOwned = isOwned && top.Kind == pgschema.KindTable

	switch {
	case o.Class == 0, o.Kind == pgschema.KindSchema && o.Name == "public":
		return false
	case o.Kind == "extension" || p.made[madeItemOf(o)] != nil:
		return p.made[madeItemOf(o)] != nil
	case o.Parent != nil && p.wanted(o.Parent) == nil:
		return p.isLeftover(o.Parent)
	case isSynced(o):
		return table.IsGone
	case hasValues(o) && isOwned:
		return slices.Contains(table.Kept, o.Name)
	case o.Kind == pgschema.KindColumn && !isOwned, o.Is("inherited"), isPartition(o) && isOwned, p.isFromSource(o):
		return true
	case isKind(o, pgschema.KindIndex, pgschema.KindConstraint):
		return o.Name == retiredAs(o) || table.IsCreated && p.isSyncsIndex(o, table)
	}

	return shapesValues(o) && retiredName.MatchString(o.Name) || p.wasMadeForTables(o)
}

// wasMadeForTables recognizes the schemas, enums and domains that the sync has created while it was following. They
// belong to its role. The user may have that role too, so only their use by a synced table tells.
func (p *plan) wasMadeForTables(o *object) bool {
	if o.Kind != pgschema.KindSchema && !isType(o, "de") || o.Properties["owner"] != p.abilities.Role {
		return false
	}

	return slices.ContainsFunc(p.dependents[o], func(user *object) bool {
		_, isOwned := p.Handover.Owned[topOf(user).FullName()]
		return isOwned
	})
}

// spareSuffix ends the name that the sync gives an index if its own is taken.
var spareSuffix = regexp.MustCompile(`_[0-9a-f]{8}$`)

// isSyncsIndex takes an index or a constraint of a table that the sync has created.
func (p *plan) isSyncsIndex(o *object, table db.OwnedTable) bool {
	plain := *o
	plain.Name = spareSuffix.ReplaceAllString(o.Name, "")
	isRenamed := slices.ContainsFunc(p.wanted(o.Parent).Members, func(wanted *object) bool { return p.present(wanted) == nil && canBecome(o, wanted) })

	return isConstraint(o, "p") || isRenamed || p.isFromSource(&plain) || slices.Contains(table.ObsoleteIndexes, o.Name) || slices.Contains(table.ObsoleteIndexes, plain.Name)
}
