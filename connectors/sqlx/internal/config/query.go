package config

import (
	"fmt"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/route"
)

// QueryHint leads from an input that lacks a table or a cursor to one that needs neither.
const QueryHint = "to read a SELECT once, use copy --query or the key query"

// validateQuery checks an input with query.
func (c *Endpoint) validateQuery() []error {
	errs := c.ValidateURL()
	refuse := route.NewRefuser(&errs)
	_, err := syntax.ParseSelect(c.Query, c.Dialect())
	refuse(err != nil, "query", fmt.Sprint(err), "write one SELECT, such as SELECT * FROM orders")
	refuse(c.IsText() && c.Timestamps == "rfc3339", "timestamps", "excludes value_format: text", "keep one of them")

	var defaults Config
	route.SetDefaults(&defaults)
	for _, key := range []struct {
		name  string
		isSet bool
	}{
		{"table", c.Table != ""}, {"select_query", c.SelectQuery != ""}, {"cursor_column", c.CursorColumn != ""},
		{"order_column", c.OrderColumn != ""}, {"delete_after_read", c.DeleteAfterRead}, {"partitions", c.Partitions > 1},
		{"settle_delay", c.SettleDelay > 0}, {"source_metadata", c.SourceMetadata},
		{"polling_interval_ms", c.PollingInterval != defaults.PollingInterval}, {"max_polling_interval_ms", c.MaxPollingInterval > 0},
	} {
		refuse(key.isSet, key.name, "has no effect with a query, which is read once and as it is written", "remove it")
	}

	return errs
}

// queryCapabilities are those of an input with query.
func queryCapabilities(locality route.Locality) route.SourceCapabilities {
	return route.SourceCapabilities{
		Resume: route.ResumeAtPosition, StableIdentity: true, Mutable: true, CountsRows: true, Changing: true,
		EndsItself: true, OneResult: true, Previewable: true, Locality: locality, TimeHint: "put the range into the query",
		Why: "the query may return other rows when it runs again",
	}
}
