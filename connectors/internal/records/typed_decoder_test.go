package records

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func TestNoDiskGetsThePagesOfAnEncryptedFile(t *testing.T) {
	var cfg fileconfig.Config
	cfg.Format = format.Parquet
	decoder := typedDecoder{cfg: &cfg, claim: connectors.Claim{Spec: &route.Spec{}, Budget: message.NewBudget(1 << 20)}}

	for _, isSecret := range []bool{true, false} {
		_ = decoder.open(unpackedFile{ReaderAt: strings.NewReader(""), isSecret: isSecret}, 0)
		if hasRoom := decoder.spill.Take(1<<20) != nil; hasRoom == isSecret {
			t.Errorf("encrypted is %v, and room on disk is %v", isSecret, hasRoom)
		}

		decoder.close()
	}
}
