package spill

import (
	"bytes"
	"testing"
)

func TestDecodersShareTheHeap(t *testing.T) {
	const size, limit = 1 << 20, 100 << 20
	var areas [3]Area
	for i := range areas {
		defer areas[i].Close()
		if isOnDisk := areas[i].Overflow(size, 40*size, limit) != nil; isOnDisk != (i == 2) {
			t.Errorf("decoder %d: on disk is %v", i, isOnDisk)
		}
	}

	if areas[0].Close(); areas[2].Overflow(size, 40*size, limit) != nil {
		t.Error("a closed decoder still counts")
	}
}

func TestBuffersKeepTheirContentAndAreReused(t *testing.T) {
	var area Area
	defer area.Close()

	buffer := area.Take(2 * residentBytes)
	copy(buffer, "kept")
	if area.CountWork(2 * residentBytes); !bytes.HasPrefix(buffer, []byte("kept")) {
		t.Fatalf("the content is lost (%v)", area.Refusal)
	}

	if area.Release(make([]byte, 1)) || !area.Release(buffer[:0]) || &area.Take(2*residentBytes - 1)[0] != &buffer[0] {
		t.Error("the buffer was not reused")
	}

	if area.Take(MaxBuffer+1) != nil || area.HasRoom(maxFileBytes) {
		t.Error("the file has no limit")
	}
}
