package postgrescdc

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/internal/lagtrail"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/postgres/capture"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/route"
)

// source is a connectors.Source. Each run has its own connection.
type source struct {
	config *Config
	spec   *route.Spec
	dial   *dial.Config
	trails lagtrail.Set[int64] // of Backlogs
}

var (
	_ connectors.Connector  = (*source)(nil)
	_ connectors.Splitter   = (*source)(nil)
	_ connectors.Warner     = (*source)(nil)
	_ connectors.Backlogger = (*source)(nil)
)

func newSource(config any, site connectors.Site) (connectors.Source, error) {
	s := &source{config: config.(*Config), spec: site.Spec}
	settings, err := s.config.TLS.ClientIfGiven(site.Spec.Access)
	if err != nil {
		return nil, connectors.Permanent(s.describe("connect", err), "")
	}

	s.dial, err = dial.Parse(s.config.serverURL(), dial.Options{TLS: settings, Access: site.Spec.Access, ApplicationName: "mqb " + site.Spec.Name})
	if err != nil {
		return nil, connectors.Permanent(s.describe("connect", err), "")
	}

	return s, nil
}

// Partitions returns one partition, since a slot has one order, unless a snapshot is split.
func (s *source) Partitions(context.Context) ([]connectors.Partition, error) {
	if s.config.Partitions > 1 {
		return s.split().Partitions(), nil
	}

	return []connectors.Partition{{ID: s.config.SlotName, PartSource: s.config.SlotName}}, nil
}

// Connect implements connectors.Connector.
func (s *source) Connect(ctx context.Context) error {
	session, err := s.connect(ctx)
	if err != nil {
		return err
	}

	return session.conn.Close(ctx)
}

// Identify names the server's data, which standbys and restored backups share.
func (s *source) Identify(ctx context.Context, partition connectors.Partition, recorded string) (string, error) {
	ranges, err := s.split().Identify(partition, recorded)
	if err != nil {
		return "", err
	}

	session, err := s.connect(ctx)
	if err != nil {
		return "", err
	}
	defer session.conn.Close(ctx)

	var identity string
	if err := session.conn.QueryRow(ctx, "SELECT 'postgres:' || system_identifier || '/' || current_database() FROM pg_control_system()").Scan(&identity); err != nil {
		return "", s.wrapError("identify the server", err)
	}

	identity += ranges
	if recorded != "" && recorded != identity {
		return "", s.gapWithHint(fmt.Errorf("the position belongs to %s, and this is %s: %w", recorded, identity, checkpoint.ErrForeign),
			"correct url if it is wrong. Otherwise, "+remedy.ChangesLost(s.spec))
	}

	return identity, nil
}

// Check implements connectors.Source.
func (s *source) Check(ctx context.Context) error {
	session, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer session.conn.Close(ctx)

	return session.check(ctx)
}

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	from, err := decodePosition(claim.Record.Position)
	if err != nil {
		return nil, s.wrapError("open", err)
	}

	share, err := s.split().ShareOf(claim.Partition)
	if err != nil {
		return nil, err
	}

	session, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	if err := session.prepare(ctx, claim, &from); err != nil {
		_ = session.conn.Close(context.WithoutCancel(ctx))
		return nil, err
	}

	if from.backfill.IsCopying() {
		from.number = changes.FirstNumber(claim.Record, from.number)
	}

	reader := newReader(session, claim, from)
	reader.share = share
	if s.config.Consume == "snapshot" {
		return reader, nil
	}

	if err = reader.watcher.watchNow(ctx); err == nil {
		err = reader.warnOfPartialTables(ctx)
	}

	if err == nil && !from.backfill.IsCopying() {
		err = reader.openLog(ctx)
	}

	if err != nil {
		_ = reader.Close()
		return nil, err
	}

	return reader, nil
}

// Close implements connectors.Source. The runs close their connections.
func (s *source) Close() error { return nil }

func (s *source) describe(operation string, err error) error {
	return fmt.Errorf("route %s: PostgreSQL: %s: %w", s.spec.Name, operation, err)
}

// gap says what to do about lost changes.
func (s *source) gap(err error) error {
	return s.gapWithHint(err, remedy.ChangesLost(s.spec))
}

// copyGap is a gap that a new copy closes.
func (s *source) copyGap(err error) error {
	return s.gapWithHint(err, remedy.CopyBroken(s.spec))
}

func (s *source) gapWithHint(err error, hint string) error {
	return &connectors.Error{Class: connectors.Classify(err), Err: s.describe("read slot "+s.config.SlotName, err), Hint: hint}
}

// remedies are hints for errors of the server, by SQLSTATE.
var remedies = map[string]string{
	dial.CodeInvalidText: dial.EncodingHint,

	"28000": "let the user connect for replication, in pg_hba.conf or in the access rules of your provider",
	"28P01": "check the user and the password in url",
	"3D000": "create the database, or correct url",
	"42501": "the user in url needs the right to replicate, and a publication needs the owner of its tables",
	"53300": "raise max_wal_senders and max_connections of the server",
	"53400": "raise max_replication_slots of the server, or drop a slot that no program needs any more",
}

// wrapError adds the operation, the class and a hint to an error.
func (s *source) wrapError(operation string, err error) error {
	if _, ok := errors.AsType[*connectors.Error](err); err == nil || ok || errors.Is(err, context.Canceled) {
		return err
	}

	class, hint := dial.Classify(err), cmp.Or(dial.GrantHint(err, s.dial.User()), remedies[dial.Code(err)])
	err = s.describe(operation, dial.ShortenConnectError(err))
	switch class {
	case dial.ClassConnection:
		return connectors.Connection(err)
	case dial.ClassPermanent, dial.ClassData:
		return connectors.Permanent(err, hint)
	case dial.ClassSuspect:
		return fmt.Errorf("%w: %w", connectors.ErrSuspect, err)
	}

	return &connectors.Error{Class: connectors.Classify(err), Err: err, Hint: hint}
}

// parseLSN reads what the server wrote.
func parseLSN(text string) capture.LSN {
	lsn, _ := capture.ParseLSN(text)
	return lsn
}
