package mysqlpg

import (
	"context"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// wantedFeature is the translation of a part of the source's table.
type wantedFeature struct {
	feature
	// object and source name and show it in messages.
	object, source string
	// create returns its step, for a name that is free.
	create func(name string) db.Step
	// violators is a query for the rows that break it, if there can be any.
	violators string
}

const (
	isViolated     = "holds only for new and changed rows in the target, since some rows break it"
	violatedFix    = "-- Correct these rows in the source. After the move, correct them in the target and run VALIDATE CONSTRAINT."
	notTranslated  = "can't be translated"
	writeByHandFix = "-- Write it for PostgreSQL after the move, if the application needs it."
)

// reconcile plans the wanted features that the target lacks, and lists those that only the target has.
func (t *table) reconcile(ctx context.Context) error {
	var missing []wantedFeature
	for _, wanted := range t.wanted {
		if err := t.normalize(ctx, &wanted.feature); isRefusal(err) {
			t.listUntranslated(wanted.object, wanted.source)
			continue
		} else if err != nil {
			return err
		}

		if found := t.takePresent(func(has presentFeature) bool { return has.equals(wanted.feature) }); found == nil {
			missing = append(missing, wanted)
		} else if found.IsUnproven {
			t.list(wanted.object, isViolated, violatedFix)
		}
	}

	for _, wanted := range missing {
		if err := t.planFeature(ctx, wanted); err != nil {
			return err
		}
	}

	for _, extra := range t.present {
		t.planExtra(extra)
	}

	return nil
}

func (t *table) planExtra(extra presentFeature) {
	switch object := t.object(extra.Kind, extra.Name); {
	case t.isObsolete(extra):
		t.listPlanned(object, db.Extra)
		t.steps = append(t.steps, db.Step{Statement: extra.Drop})
	case extra.Drop != "":
		t.list(object, db.Extra, extra.Drop+";")
	default:
		t.list(object, db.Extra, "")
	}
}

// isObsolete reports whether the sync has created an index that the source has dropped or redefined since.
func (t *table) isObsolete(has presentFeature) bool {
	return has.Kind == kindIndex && has.Drop != "" &&
		slices.ContainsFunc(t.owned.ObsoleteIndexes, func(name string) bool { return t.isNamedAfter(has, t.Name.Table+"_"+name) })
}

// isNamedAfter also knows the spare names that the target gives to an index.
func (t *table) isNamedAfter(has presentFeature, name string) bool {
	return has.Name == name || has.Name == postgres.SpareName(name, t.From.ID) || has.Name == postgres.SpareName(name, "")
}

// takePresent removes a feature from those that are still unexplained. It returns nil if none matches.
func (t *table) takePresent(matches func(presentFeature) bool) *presentFeature {
	at := slices.IndexFunc(t.present, matches)
	if at < 0 {
		return nil
	}

	found := t.present[at]
	t.present = slices.Delete(t.present, at, at+1)
	return &found
}

func (t *table) planFeature(ctx context.Context, wanted wantedFeature) error {
	mismatch := db.Mismatch{Object: wanted.object, What: db.Missing, IsPlanned: true}
	other := t.takePresent(func(has presentFeature) bool {
		return has.Kind == wanted.Kind && t.isNamedAfter(has, wanted.Name) && (has.Kind != kindIndex || t.isObsolete(has) || t.lacksDirections(has, wanted.feature))
	})
	if other != nil {
		mismatch.What, mismatch.Source, mismatch.Target = db.Different, wanted.source, other.Definition
	}

	switch {
	case other == nil:
		t.addStep(wanted, wanted.create(t.claimName(wanted.feature)))
	case wanted.Kind == kindIndex:
		step := wanted.create(other.Name)
		step.Statement = other.Drop + "; " + step.Statement
		t.addStep(wanted, step)
	default: // it is the user's
		if mismatch.IsPlanned = false; other.Drop != "" {
			mismatch.Fix = other.Drop + ";"
		}
	}

	t.mismatches = append(t.mismatches, mismatch)
	if !t.predicts || !mismatch.IsPlanned || wanted.violators == "" {
		return nil
	}

	isBroken, err := t.hasRows(ctx, wanted.violators)
	if isBroken {
		t.mismatches[len(t.mismatches)-1] = db.Mismatch{Object: wanted.object, What: isViolated, Fix: violatedFix}
	}

	return err
}

// lacksDirections reports whether an index is the copy's version of a wanted one, in which all columns ascend.
func (t *table) lacksDirections(has presentFeature, wanted feature) bool {
	wanted.Options = strings.ReplaceAll(wanted.Options, "1", "0")
	return t.owned.IsCreated && has.Drop != "" && has.equals(wanted)
}

// hasRows also counts a row for which the condition fails.
func (p *plan) hasRows(ctx context.Context, query string) (exists bool, err error) {
	// EXISTS would make the planner expect an early row, and look up each row's parent separately.
	if err = p.target.Conn().QueryRow(ctx, "SELECT count(*) > 0 FROM ("+query+") found").Scan(&exists); isRefusal(err) {
		return true, nil
	}

	return exists, err
}

// addStep keeps rows from stopping the move. A constraint that they break becomes NOT VALID, and an index for which they
// are too long is left out. The next comparison lists both.
func (p *plan) addStep(wanted wantedFeature, step db.Step) {
	if wanted.violators != "" || wanted.Kind == kindIndex {
		step.Run = func(ctx context.Context) error {
			switch err := p.target.Execute(ctx, step.Statement); {
			case !isRefusal(err):
				return err
			case wanted.Kind == kindIndex:
				p.options.Log.Warn("an index is left out", "index", wanted.object, "reason", err.Error())
				return nil
			}

			return p.target.Execute(ctx, step.Statement+" NOT VALID")
		}
	}

	if wanted.Kind == kindForeignKey {
		p.lastSteps = append(p.lastSteps, step)
	} else {
		p.steps = append(p.steps, step)
	}
}

func (p *plan) list(object, what, fix string) {
	p.mismatches = append(p.mismatches, db.Mismatch{Object: object, What: what, Fix: fix})
}

func (p *plan) listUntranslated(object, source string) {
	p.mismatches = append(p.mismatches, db.Mismatch{Object: object, What: notTranslated, Source: source, Fix: writeByHandFix})
}

func (p *plan) listPlanned(object, what string) {
	p.mismatches = append(p.mismatches, db.Mismatch{Object: object, What: what, IsPlanned: true})
}
