package pgsource

import (
	"context"
	"encoding/hex"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

// Cast implements db.Caster. Only the server knows all types, and the checks of domains.
func (s *source) Cast(ctx context.Context, column *db.Column, value colconv.Value) (cast []byte, err error) {
	const dataException, violatedConstraint, syntaxError = "22", "23", "42601"

	text := string(value.Text)
	switch value.Type {
	case message.TypeBytes:
		text = `\x` + hex.EncodeToString(value.Text)
	case message.TypeInstant:
		if value.IsFinite() && !strings.HasSuffix(text, "BC") {
			text += "+00"
		}
	}

	isRefused := false
	err = s.query(ctx, "read the constant of a mask", func(conn *pgx.Conn) error {
		result := conn.PgConn().ExecParams(ctx, "SELECT $1::text::"+column.Native, [][]byte{[]byte(text)}, nil, nil, nil).Read()
		code := postgres.Code(result.Err)
		if isRefused = strings.HasPrefix(code, dataException) || strings.HasPrefix(code, violatedConstraint) || code == syntaxError; isRefused {
			return nil
		}

		if result.Err == nil {
			cast = result.Rows[0][0]
		}

		return result.Err
	})
	if isRefused {
		return nil, db.ErrNoValue
	}

	return cast, err
}
