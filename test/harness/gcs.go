package harness

import (
	"strconv"
	"testing"
)

var fakeGCS = ServerKind{
	Name: "fake-gcs-server",
	Install: func(t testing.TB) string {
		return GoProgram(t, "fake-gcs-server", "1.56.1", "github.com/fsouza/fake-gcs-server")
	},
	Command: func(program string, s *Server) Spec {
		return Spec{Path: program, Args: []string{
			"-scheme", "http", "-host", "127.0.0.1", "-port", strconv.Itoa(s.Port), "-public-host", s.Addr, "-backend", "memory", "-log-level", "error",
		}}
	},
}

// GCSServer is an emulator of Google Cloud Storage. It checks no credentials, and loses its data when it ends.
type GCSServer struct{ *Server }

// StartGCS starts a server that ends with the test.
func StartGCS(t testing.TB) *GCSServer {
	t.Helper()
	return &GCSServer{fakeGCS.Start(t)}
}
