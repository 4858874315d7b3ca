package capture

import (
	"errors"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

func TestOnlyAFailureOfTheServersDecoderSuggestsANewSlot(t *testing.T) {
	for code, suggests := range map[string]bool{"XX000": true, "57P01": false, "53100": false} {
		err := explainStreamError(&pgconn.PgError{Code: code})
		if postgres.Code(err) != code || errors.Is(err, db.ErrUnreadable) != suggests {
			t.Errorf("%s: %v", code, err)
		}
	}
}
