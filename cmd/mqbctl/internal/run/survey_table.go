package run

import (
	"context"
	"strings"

	"github.com/mqbridge/mqb/cluster/preview"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

// surveyForTable lets a new copy of CSV choose the types of one SQL table from all cells. It never fails, since
// the output refuses a late text that would respell earlier cells.
func (o typedOutput) surveyForTable(ctx context.Context) {
	leg := o.spec.Outputs()[o.leg]
	to, ok := leg.Endpoint.Config.(*sqlx.Config)
	if !ok || to.ColumnTypes != "infer" || strings.Contains(to.Table, "${") || o.SurveyRecords == 0 || o.resumes || o.follow {
		return
	}

	scanner, err := o.openScanner()
	if err != nil {
		return
	}
	defer scanner.Close()

	if beginsWithCells(ctx, scanner) {
		all, _ := o.surveyPartitions(ctx, scanner, tabular.ForTable())
		*tabular.GuessesFor(o.env.Scope, o.spec.Name, leg.Name) = all.Guesses()
	}
}

func beginsWithCells(ctx context.Context, scanner *preview.Scanner) bool {
	first, _ := tabular.NewSurvey(tabular.Settings{})
	partitions, _ := scanner.Partitions(ctx)
	for i, isEmpty := 0, true; i < len(partitions) && isEmpty; i++ {
		_ = scanner.Scan(ctx, partitions[i], func(batch *message.Batch) bool { // the copy reports the error
			first.Add(batch)
			isEmpty = batch.Len() == 0
			return isEmpty
		})
	}

	return len(first.Guesses()) > 0
}
