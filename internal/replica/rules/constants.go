package rules

import (
	"context"
	"errors"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

// Casting returns rules that know their constants in the form of the rows, for each type that they mask in some
// tables. A constant is cast once and then stored, so one such as "now" stays the same. If it doesn't fit
// a type, the Binding has a problem.
func (s Set) Casting(ctx context.Context, source db.Caster, tables []*db.Table) (Set, error) {
	s = s.clone()
	for _, rule := range s.Rules {
		text, isConstant := strings.CutPrefix(rule.Action, constantPrefix)
		for _, table := range tables {
			if !isConstant || !rule.hasColumn() || !rule.reaches(table) {
				continue
			}

			for _, i := range rule.findColumns("", table) {
				if err := rule.castConstant(ctx, source, &table.Columns[i], table.System, text); err != nil {
					return s, err
				}
			}
		}
	}

	return s, nil
}

func (r *Rule) castConstant(ctx context.Context, source db.Caster, column *db.Column, system message.System, text string) error {
	if _, isKnown := r.Constants[column.Native]; isKnown {
		return nil
	}

	// This refuses what a server would cut or round.
	converter := colconv.Converter{Target: system}
	if strings.HasPrefix(text, `\x`) {
		converter.Bytes = "hex"
	}

	fitted, unfit := converter.Fit(colconv.Untyped([]byte(text)), &column.Column)
	if unfit != nil {
		return nil
	}

	value, err := source.Cast(ctx, column, fitted)
	switch {
	case errors.Is(err, db.ErrNoValue):
		return nil
	case err != nil:
		return err
	case r.Constants == nil:
		r.Constants = map[string]string{}
	}

	r.Constants[column.Native] = string(value)
	return nil
}
