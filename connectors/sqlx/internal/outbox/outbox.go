// Package outbox is the store of delivery_mode: shared_outbox. An intake writes it, and a drainer reads it.
package outbox

import (
	"cmp"
	"fmt"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/route"
)

// Type is the store of delivery_mode: shared_outbox.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      route.OutboxType,
			NewConfig: func() any { return new(outboxChecker) },
			Source: func(keys any) route.SourceCapabilities {
				return route.SourceCapabilities{
					Resume: route.ResumeByRedelivery, StableIdentity: true, Locality: outboxDialect(keys.(*route.Outbox).URL).Locality(),
					Why: "a message waits in the outbox until the output has confirmed it",
				}
			},
			Sink: func(keys any) route.SinkCapabilities { return intakeCapabilities(keys.(*route.Outbox)) },
		},
		NewSource: func(keys any, site connectors.Site) (connectors.Source, error) {
			store, err := NewStore(keys.(*route.Outbox), site)
			if err != nil {
				return nil, err
			}

			return Source{store}, nil
		},
		NewSink: func(keys any, site connectors.Site) (connectors.Sink, error) {
			store, err := NewStore(keys.(*route.Outbox), site)
			if err != nil {
				return nil, err
			}

			return IntakeSink{store}, nil
		},
		OwnState: outboxState,
	}
}

func outboxDialect(url string) dialect.Dialect { return dialect.Of(cmp.Or(url, "sqlite:")) }

func intakeCapabilities(outbox *route.Outbox) route.SinkCapabilities {
	out := route.SinkCapabilities{Durable: true, Locality: outboxDialect(outbox.URL).Locality(), Raise: "delivery_mode: direct_hold, with an output that is transactional"}
	if outboxDialect(outbox.URL) == dialect.Postgres {
		out.Condition = "PostgreSQL runs with fsync = on"
	}

	if outbox.Identity == route.OutboxByNothing {
		out.Why = "a message may be another one when its record is read again, so the outbox stores both"
		return out
	}

	out.Repeat, out.Window = route.RepeatByKey, outbox.Retention.String()+" after the message was sent"
	out.Why = "the outbox drops a message whose id it has"
	return out
}

type outboxChecker struct{}

// CheckOutbox implements route.OutboxChecker.
func (*outboxChecker) CheckOutbox(settings route.OutboxSettings) (errs []error) {
	if settings.URL != "" {
		errs = (&config.Endpoint{URL: settings.URL}).ValidateURL()
	}

	name, err := dialect.ParseTableName(settings.Table)
	refuse := route.NewRefuser(&errs)
	refuse(err != nil, "table", fmt.Sprint(err), "")
	refuse(len(name.Table) > maxOutboxName, "table", fmt.Sprintf("has more than %d bytes", maxOutboxName), "use a shorter name")
	refuse(name.Schema != "" && outboxDialect(settings.URL) == dialect.SQLite, "table", "SQLite has no schemas", "use a name without a dot")
	return errs
}

// outboxState implements connectors.Type.OwnState.
func outboxState(keys any, site connectors.Site) []connectors.StateServer {
	outbox := keys.(*route.Outbox)
	messages, _ := dialect.ParseTableName(outbox.Table) // CheckOutbox has checked it
	lanes := dialect.TableName{Schema: messages.Schema, Table: messages.Table + laneTableSuffix}

	return (&config.Endpoint{URL: outbox.URL}).StateTables(site, dialect.TableName{}, messages, lanes)
}
