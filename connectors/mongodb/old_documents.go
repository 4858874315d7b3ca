package mongodb

import (
	"context"

	"github.com/mqbridge/mqb/connectors/internal/cdc"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/route"
)

// Warnings implements connectors.Warner.
func (s *source) Warnings(ctx context.Context) ([]string, error) {
	coll, err := s.check(ctx)
	if err != nil {
		return nil, err
	}

	found, err := s.findCollection(ctx, coll, "")
	if err != nil {
		return nil, err
	}

	return lists.Map(s.checkOldDocuments(found), func(text string) string { return "route " + s.spec.Name + ": MongoDB: " + text }), nil
}

// checkOldDocuments says why the route won't get the old documents that it uses.
func (s *source) checkOldDocuments(found collection) []string {
	switch {
	case s.config.isQueue() || s.config.Consume == consumeSnapshot || s.config.PreImages && found.hasPreImages:
		return nil
	case found.hasPreImages:
		return s.oldDocumentWarnings("set pre_images: true")
	case s.config.PreImages:
		return s.oldDocumentWarnings("enable changeStreamPreAndPostImages on the collection")
	}

	return s.oldDocumentWarnings("set pre_images: true, and enable changeStreamPreAndPostImages on the collection")
}

func (s *source) oldDocumentWarnings(fix string) []string {
	return cdc.NewOldRows(s.spec).TokenWarnings(route.PartialTable{Name: s.config.Database + "." + s.collectionName(), Key: []string{"_id"}, Fix: fix})
}

func (r *reader) warnOfOldDocuments(warnings []string) {
	for _, warning := range warnings {
		r.claim.Log.Warn(warning, logging.Surprise)
	}
}
