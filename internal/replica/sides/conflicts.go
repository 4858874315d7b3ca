package sides

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// conflict says why a table must not be written. No flag overrides it. The zero value is none.
type conflict struct {
	reason, fix string
	// isOnlyIfPresent means that it ends if the target has no such table.
	isOnlyIfPresent bool
}

func (s *Pair) findConflicts(ctx context.Context, session db.Session, tables []db.Placement) error {
	isRead := map[db.Name]bool{}
	for _, table := range tables {
		isRead[s.Source.Resolve(table.From.Name)] = true
	}

	for _, table := range tables {
		var found conflict
		if isRead[s.Target.Resolve(table.Name)] {
			found = s.findIdentical()
		}

		if s.intent != ToEnd {
			found = cmp.Or(found, s.findSwapped(table), s.findOwner(table), s.findFinished(table))
		}

		if found.isOnlyIfPresent {
			if existing, err := session.Describe(ctx, table.Name); err != nil {
				return err
			} else if existing == nil {
				continue
			}
		}

		if found.reason != "" {
			s.Conflicts[table.Name] = found
		}
	}

	return nil
}

// findIdentical is for a table whose name in the target also names a table in the source.
func (s *Pair) findIdentical() conflict {
	// A server that took over at the end of a sync has the target's transactions, but no longer gets any.
	hasTakenOver := slices.ContainsFunc(s.Source.neighbors, func(sync *neighbor) bool { return sync.IsFinished && sync.likeness != db.Foreign })

	switch {
	case s.isOneServer():
		return conflict{reason: "the source and the target are the same database", fix: "-- Check both URLs. Within one database, rename the schemas, and select only the original tables."}
	case s.isNewPair() && s.Target.ReplicaGrant == "" && s.Target.IsReplicaOf(s.Source.Site):
		return conflict{"the target is a replica of the source", "-- Check both URLs, or promote the target first. In MySQL, that ends with RESET REPLICA ALL.", true}
	case !s.isNewPair() || !s.Source.IsReplicaOf(s.Target.Site):
		return conflict{}
	case s.Source.ReplicaGrant == "":
		return conflict{"the source is a replica of the target", "-- Check both URLs, and use a primary as the source.", true}
	case hasTakenOver:
		return conflict{}
	}

	return conflict{"the source has transactions of the target, and its user may not see whether it is still a replica of it", s.Source.ReplicaGrant + " -- in the source", true}
}

// isEstablished reports whether this sync has already written a table from this source.
func (s *Pair) isEstablished(table db.Placement) bool {
	owned := s.known.Tables[table.Name]
	return owned != nil && !owned.IsOnlyClaimed() && !s.isNewPair()
}

func (s *Pair) findSwapped(table db.Placement) conflict {
	// A sync needs a flag to replace rows, and a repair doesn't. So a doubt is enough to stop it.
	enough := db.Same
	if s.intent == ToRepair {
		enough = db.Related
	}

	for _, sync := range s.Source.neighbors {
		owned := sync.tables[s.Source.Resolve(table.From.Name)]
		if owned != nil && !sync.IsFinished && sync.likeness >= enough && s.Target.isReadInto(table.Name, owned) && !s.isEstablished(table) {
			return conflict{
				"the source and the target are swapped, since the sync " + sync.name + " copies in the opposite direction",
				"-- Swap the two URLs. To reverse the direction, first end that sync with mqbctl sync finish. Or, with the URLs of that sync, " + remedy.SyncInTheWay(remedy.Sync{Name: sync.name}) + ".", true,
			}
		}
	}

	return conflict{}
}

func (s *Pair) findOwner(table db.Placement) conflict {
	for _, sync := range s.Target.neighbors {
		switch owned := sync.tables[s.Target.Resolve(table.Name)]; {
		case owned == nil || sync.IsFinished:
		case owned.IsOnlyClaimed() && s.isEstablished(table): // the other sync gives way
		case s.intent == ToRepair && sync.likeness == db.Same && s.Source.isReadInto(table.From.Name, owned):
		default:
			owner, resume := sync.name+" from "+sync.Identity, ""
			if !s.Target.isHome(sync) {
				owner += ", whose state is in " + sync.schema
				resume = " To continue it, use the target's URL with which it began."
			}

			return conflict{
				reason: "the owner is another sync, " + owner,
				fix:    "-- Leave such tables out, or rename their schema. Or, with the URLs of that sync, " + remedy.SyncInTheWay(remedy.Sync{Name: sync.name}) + "." + resume,
			}
		}
	}

	return conflict{}
}

// findFinished protects what applications have written since they moved to the target.
func (s *Pair) findFinished(table db.Placement) conflict {
	from := table.From.Name
	for _, sync := range s.Target.neighbors {
		if !sync.IsFinished || sync.likeness == db.Foreign || !sync.scope.Selection.HasTable(from) || s.isEstablished(table) {
			continue
		}

		// A finished sync has forgotten its tables, but both of its sides were of one system.
		written := db.Name{Schema: from.Schema, Table: from.Table}
		if renamed, ok := sync.scope.Schemas[from.Schema]; ok {
			written.Schema = cmp.Or(renamed, sync.schema)
		} else if from.Schema == s.Source.DefaultSchema {
			written.Schema = sync.schema
		}

		if s.Target.Resolve(written) == s.Target.Resolve(table.Name) {
			return conflict{
				"the sync " + sync.name + " from this source was finished, so the target may have newer rows",
				"-- Check the order of the URLs; " + remedy.SyncFinished(remedy.Sync{Name: sync.name}) + ".", true,
			}
		}
	}

	return conflict{}
}

// findWipes notices swapped sides before any sync has left a trace: the new database has the tables, but only a few have
// rows, such as a list of migrations. A missing right is left to the checks, which name the grant.
func (s *Pair) findWipes(ctx context.Context, source db.Source, session db.Session, tables []db.Placement) error {
	inspector, ok := source.(db.Inspector)
	if !ok {
		return nil
	}

	var wiped []db.Name
	filled := 0
	for _, table := range tables {
		hasRows, err := inspector.HasRows(ctx, table.From.Name)
		if err != nil {
			return check.UnlessPermanent(err)
		}

		if hasRows {
			filled++
			continue
		}

		existing, err := session.Describe(ctx, table.Name)
		if err == nil && existing != nil {
			hasRows, err = session.HasRows(ctx, table.Name)
		}

		if err := check.UnlessPermanent(err); err != nil {
			return err
		}

		if hasRows {
			wiped = append(wiped, table.Name)
		}
	}

	if len(wiped) <= filled {
		return nil
	}

	for _, name := range wiped {
		s.Conflicts[name] = conflict{
			reason: "the target has rows, and most selected tables of the source are empty",
			fix:    "-- Check the order of the URLs: the source comes first. If it is right, choose for each table. " + remedy.SyncTargetHasRows(false),
		}
	}

	return nil
}

// Problems returns one problem for all tables with the same conflict.
func (s *Pair) Problems(tables []db.Placement) (problems []db.Problem) {
	var order []conflict
	names := map[conflict][]db.Name{}
	for _, table := range tables {
		if found, ok := s.Conflicts[table.Name]; ok {
			if names[found] = append(names[found], table.Name); len(names[found]) == 1 {
				order = append(order, found)
			}
		}
	}

	for _, found := range order {
		subject := names[found][0].String()
		if others := len(names[found]) - 1; others > 0 {
			subject += " and " + wording.Count(others, "more table")
		}

		isInSource := s.Source.ReplicaGrant != "" && strings.HasPrefix(found.fix, s.Source.ReplicaGrant)
		problems = append(problems, db.Problem{What: "can't write " + subject + ": " + found.reason, Fix: found.fix, IsInSource: isInSource})
	}

	return problems
}
