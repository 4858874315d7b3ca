package mysqlcdc

import (
	"bytes"
	"compress/flate"
	"encoding/base64"
	"encoding/json"
	"io"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/connectors/changes"
)

const (
	// A position with more than maxPlainViews has a single view instead: packedPrefix, and all of them compressed.
	maxPlainViews    = 16
	packedPrefix     = "packed "
	maxUnpackedViews = 64 << 20
)

// viewPacker makes the views of thousands of tables fit into a checkpoint record. It remembers its last result.
type viewPacker struct {
	mu            sync.Mutex
	views, packed []changes.View
}

func (p *viewPacker) pack(state *changes.Backfill) *changes.Backfill {
	if state == nil || len(state.Views) <= maxPlainViews {
		return state
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.views) != len(state.Views) || &p.views[0] != &state.Views[0] { // they are immutable
		var packed bytes.Buffer
		packer, _ := flate.NewWriter(&packed, flate.DefaultCompression) // none of these can fail
		_ = json.NewEncoder(packer).Encode(state.Views)
		_ = packer.Close()
		p.views, p.packed = state.Views, []changes.View{{Snapshot: packedPrefix + base64.StdEncoding.EncodeToString(packed.Bytes())}}
	}

	return withViews(state, p.packed)
}

func unpackViews(state *changes.Backfill) error {
	if state == nil || len(state.Views) != 1 || !strings.HasPrefix(state.Views[0].Snapshot, packedPrefix) {
		return nil
	}

	packed := base64.NewDecoder(base64.StdEncoding, strings.NewReader(state.Views[0].Snapshot[len(packedPrefix):]))
	return json.NewDecoder(io.LimitReader(flate.NewReader(packed), maxUnpackedViews)).Decode(&state.Views)
}
