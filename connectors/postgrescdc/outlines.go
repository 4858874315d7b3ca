package postgrescdc

import (
	"bytes"
	"compress/flate"
	"context"
	"encoding/base64"
	"encoding/json"
	"io"
	"strings"

	"github.com/jackc/pgx/v5"

	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// outlines has what a tableList lacks, by OID. That has records of a fixed size, which all releases read.
type outlines map[uint32]outline

type outline struct {
	dial.Outline
	Name        string `json:"name"`
	IsPartition bool   `json:"partition,omitempty"`
	Attachment  uint16 `json:"attachment,omitempty"`
}

// maxOutlineBytes keeps a position small enough to be saved with each batch.
const maxOutlineBytes = 32 << 10

// readOutlines also gives each member its relation, unless it was dropped a moment ago.
func readOutlines(ctx context.Context, conn *pgx.Conn, members []member) (outlines, error) {
	relations, err := dial.ReadRelations(ctx, conn, dial.CatalogQuery{OIDs: lists.Map(members, func(m member) uint32 { return m.oid })})
	if err != nil {
		return nil, err
	}

	byOID := map[uint32]*dial.Relation{}
	for _, relation := range relations {
		byOID[relation.OID] = relation
	}

	found := outlines{}
	for i := range members {
		m := &members[i]
		entry := outline{Name: m.name, IsPartition: m.isPartition, Attachment: hashPath(m.attachment)}
		if m.relation = byOID[m.oid]; m.relation != nil {
			entry.Outline = m.relation.Outline()
		}

		found[m.oid] = entry
	}

	return found, nil
}

// encode returns "" if the outlines are too large.
func (o outlines) encode() string {
	var packed bytes.Buffer
	packer, _ := flate.NewWriter(&packed, flate.DefaultCompression)
	_ = json.NewEncoder(packer).Encode(o)
	_ = packer.Close()
	if packed.Len() > maxOutlineBytes || len(o) > maxStoredTables {
		return ""
	}

	return base64.RawStdEncoding.EncodeToString(packed.Bytes())
}

// decodeOutlines returns nil for a text that encode hasn't made.
func decodeOutlines(text string) (decoded outlines) {
	packed := io.LimitReader(base64.NewDecoder(base64.RawStdEncoding, strings.NewReader(text)), maxOutlineBytes)
	if json.NewDecoder(flate.NewReader(packed)).Decode(&decoded) != nil {
		return nil
	}

	return decoded
}
