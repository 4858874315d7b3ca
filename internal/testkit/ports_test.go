package testkit

import (
	"fmt"
	"net"
	"os/exec"
	"sync"
	"testing"
)

func TestAFreePortIsFreeWhileOtherTestsStartPrograms(t *testing.T) {
	var starters sync.WaitGroup
	t.Cleanup(starters.Wait)
	for range 4 {
		starters.Go(func() {
			for t.Context().Err() == nil {
				_ = exec.CommandContext(t.Context(), "/bin/sh", "-c", ":").Run()
			}
		})
	}

	for range 500 {
		listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", FreePort(t)))
		if err != nil {
			t.Fatal(err)
		}

		_ = listener.Close()
	}
}
