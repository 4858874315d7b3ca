package pgsource

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/postgres/capture"
)

var _ db.Prover = (*source)(nil)

// provenServer is the server of the last proof.
type provenServer struct {
	started  int64
	timeline int32
	witness  capture.Witness // the last one; only used inside source.query
}

func (s *source) Prove(ctx context.Context, slot string, delivered db.Delivered) (db.Position, db.Evidence, error) {
	known, err := decodeHistory(delivered)
	if err != nil {
		return "", "", fmt.Errorf("the evidence in %s of the target is damaged: %w: %w", db.StateTable, err, checkpoint.ErrRegressed)
	}

	conn, _, err := s.Config.ConnectReplication(ctx)
	if err != nil {
		return "", "", s.WrapError("connect", err)
	}
	defer postgres.CloseConn(conn)

	server := &provenServer{}
	from, known, err := capture.Prove(ctx, conn, s.logOptions(slot, delivered.Position), known)
	if err == nil {
		err = conn.QueryRow(ctx, "SELECT "+capture.StartedSQL).Scan(&server.started)
	}

	if err == nil && !s.hasWarned.Swap(true) {
		err = capture.Slot{Name: slot}.LogWarnings(ctx, conn, s.Log)
	}

	if err != nil {
		return "", "", s.slotError(slot, err)
	}

	server.timeline = known.Timeline
	s.proven.Store(server)
	return db.Position(from.String()), db.Evidence(appendEvidence(nil, known.Timeline, known.Last)), nil
}

// requireProven keeps a run from continuing on a server that it has reached only after its proof.
func (s *source) requireProven(ctx context.Context, conn *pgx.Conn) (*provenServer, error) {
	server := s.proven.Load()
	if server == nil {
		return &provenServer{}, nil
	}

	var started int64
	err := conn.QueryRow(ctx, "SELECT "+capture.StartedSQL).Scan(&started)
	if err == nil && started != server.started {
		err = capture.ErrOtherServer
	}

	return server, err
}

func (s *source) Witness(ctx context.Context) (db.Evidence, error) {
	var text []byte
	err := s.query(ctx, "mark the log", func(conn *pgx.Conn) error {
		server, err := s.requireProven(ctx, conn)
		if err != nil {
			return err
		}

		witness, err := server.witness.Renew(ctx, conn)
		if err != nil {
			return err
		}

		server.witness = witness
		text, err = json.Marshal(witness)
		return err
	})
	return db.Evidence(text), err
}

// appendEvidence appends a History as JSON. It runs for each transaction, so it allocates nothing.
func appendEvidence(dst []byte, timeline int32, last capture.Transaction) []byte {
	dst = strconv.AppendInt(append(dst, `{"timeline":`...), int64(timeline), 10)
	dst = strconv.AppendUint(append(dst, `,"last":{"commit":`...), uint64(last.Commit), 10)
	dst = strconv.AppendUint(append(dst, `,"id":`...), uint64(last.ID), 10)
	dst = strconv.AppendInt(append(dst, `,"time":`...), last.Time, 10)
	return append(dst, "}}"...)
}

func decodeHistory(delivered db.Delivered) (known capture.History, err error) {
	if delivered.Evidence != "" {
		err = json.Unmarshal([]byte(delivered.Evidence), &known)
	}

	if err == nil && delivered.Copied != "" {
		err = json.Unmarshal([]byte(delivered.Copied), &known.Copied)
	}

	return known, err
}
