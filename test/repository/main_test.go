// Package repository tests the repository itself: its layers, its links and what its pages say about the code.
package repository

import (
	"log"
	"os"
	"testing"
)

// TestMain makes all paths relative to the root of the module.
func TestMain(m *testing.M) {
	if err := os.Chdir("../.."); err != nil {
		log.Fatal(err)
	}

	m.Run()
}
