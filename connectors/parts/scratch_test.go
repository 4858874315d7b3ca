package parts

import (
	"bufio"
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestPartsShareOneSpool(t *testing.T) {
	t.Parallel()
	for _, isSecret := range []bool{false, true} {
		file, err := os.Create(filepath.Join(t.TempDir(), "spool"))
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()

		shared, random := newScratch(file, isSecret), rand.New(rand.NewPCG(1, 1))
		parts, want := []*scratchPart{shared.newPart(1), shared.newPart(2), shared.newPart(3)}, make([][]byte, 3)
		for n := range 200 {
			k, data := random.IntN(3), bytes.Repeat(append([]byte("a secret"), byte(n)), random.IntN(1500))
			if _, err := parts[k].Write(data); err != nil {
				t.Fatal(err)
			}

			want[k] = append(want[k], data...)
		}

		for k, part := range parts {
			var got bytes.Buffer
			if err := errors.Join(part.end(), part.copyTo(&got, make([]byte, 1000))); err != nil || !bytes.Equal(got.Bytes(), want[k]) {
				t.Errorf("part %d has %d other bytes, %v", k, got.Len(), err)
			}
		}

		if stored, _ := os.ReadFile(file.Name()); bytes.Contains(stored, []byte("a secret")) == isSecret {
			t.Errorf("secret: %t, and so is plain text on the disk", isSecret)
		}
	}
}

func FuzzAReceiptNamesOnlyPartsInsideItsPlace(f *testing.F) {
	name := partName("part-t-0000000000-", 0, 1, setMark("", "", 0)+"csv")
	for _, folder := range []string{"a=1/", "../", "/"} {
		f.Add(string((&receipt{V: 1, Parts: []string{folder + name}}).line()))
	}

	f.Fuzz(func(t *testing.T, text string) {
		stored, err := decodeReceipt("r", bufio.NewReader(strings.NewReader(text)))
		if err != nil {
			return
		}

		for _, part := range stored.Parts {
			if !filepath.IsLocal(part) {
				t.Fatalf("%q is accepted", part)
			}
		}
	})
}
