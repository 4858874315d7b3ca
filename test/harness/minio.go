package harness

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"testing"
)

// minioBucket is the bucket that a MinIO server has at its start.
const minioBucket = "bucket"

var minioKind = &ServerKind{
	Name: "minio",
	Install: func(t testing.TB) string {
		t.Helper()
		return CondaProgram(t, "minio", "minio-server=2025.01.20.14.49.07")
	},
	Prepare: func(_ string, s *Server) error { return os.MkdirAll(filepath.Join(s.Dir, "data", minioBucket), 0o700) },
	Command: func(program string, s *Server) Spec {
		return Spec{
			Path:  program,
			Args:  []string{"server", "--quiet", "--address", s.Addr, "--certs-dir", filepath.Join(s.Dir, "certs"), filepath.Join(s.Dir, "data")},
			Env:   []string{"MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_ROOT_USER=" + s3AccessKey, "MINIO_ROOT_PASSWORD=" + s3SecretKey},
			Ready: func(ctx context.Context) error { return minioReady(ctx, s.Addr) },
		}
	},
}

// StartMinIO starts a MinIO that ends with the test, and returns the s3:// URL of its bucket. This version honours
// If-None-Match, but ignores If-Match if the object is missing.
func StartMinIO(t testing.TB) string {
	t.Helper()
	return S3URL("http://"+minioKind.Start(t).Addr, minioBucket)
}

func minioReady(ctx context.Context, addr string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/minio/health/cluster", nil)
	if err != nil {
		return err
	}

	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}

	return nil
}
