package container

import (
	"encoding/base64"
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/typed/arrowschema"
)

func FuzzArrowSchemasGetAShortVerdict(f *testing.F) {
	// a: list<duration[s]>, as pyarrow writes it.
	seed, _ := base64.StdEncoding.DecodeString("/////6AAAAAQAAAAAAAKAAwABgAFAAgACgAAAAABBAAMAAAACAAIAAAABAAIAAAABAAAAAEAAAAEAAAA1P///wAAAQwUAAAAHAAA" +
		"AAQAAAABAAAAJAAAAAEAAABhAAAABAAEAAQAAAAQABQACAAGAAcADAAAABAAEAAAAAAAARIQAAAAHAAAAAQAAAAAAAAABAAAAGl0ZW0AAAYACAAGAAYAAAAAAAAA")
	if err := checkArrowSchema(seed); err == nil || !strings.Contains(err.Error(), `"a" has a duration`) {
		f.Fatalf("the seed: %v", err)
	}

	for length := range seed {
		f.Add(seed[: length+1 : length+1])
	}

	f.Fuzz(func(t *testing.T, encoded []byte) {
		err := checkArrowSchema(encoded)
		if len(encoded) < 8 && !errors.Is(err, arrowschema.ErrDamaged) || err != nil && len(err.Error()) > 1100 {
			t.Errorf("got %v", err)
		}
	})
}
