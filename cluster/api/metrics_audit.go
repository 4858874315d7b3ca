package api

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/mqbridge/mqb/actors"
)

var (
	descTableRows = prometheus.NewDesc("mqb_sync_table_rows",
		"Rows that a table of a sync had in the source at its last audit.", []string{"route", "table"}, nil)
	descTableEqual = prometheus.NewDesc("mqb_sync_table_equal_timestamp_seconds",
		"When an audit last found a table equal to the source, or 0 if none has since its copy or repair.", []string{"route", "table"}, nil)
	descTableDiffers = prometheus.NewDesc("mqb_sync_table_differs",
		"1 if an audit has found that a table differs from the source. mqbctl verify lists the rows.", []string{"route", "table"}, nil)
)

// collectAudits exports the tables of a sync with verify_every.
func collectAudits(ch chan<- prometheus.Metric, input actors.InputStatus) {
	if input.Sync == nil {
		return
	}

	isExported := map[string]bool{} // names with dots can be alike, which would fail the whole scrape
	for _, table := range input.Sync.Tables {
		if table.Audit == nil || isExported[table.Name] {
			continue
		}

		isExported[table.Name] = true
		differs := 0.0
		if table.Audit.Difference != "" {
			differs = 1
		}

		ch <- gauge(descTableDiffers, differs, input.Route, table.Name)
		ch <- gauge(descTableEqual, float64(max(0, table.Audit.EqualAt.Unix())), input.Route, table.Name)
		if table.Audit.Rows >= 0 {
			ch <- gauge(descTableRows, float64(table.Audit.Rows), input.Route, table.Name)
		}
	}
}
