package mysqlcdc

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db/mysql/capture"
)

func TestOldServerIsToldTheLowestVersion(t *testing.T) {
	for version, want := range map[string]string{
		"5.6.51-log": "needs MySQL 5.7 or later", "10.1.48-MariaDB": "needs MariaDB 10.2 or later", "5.7.44": "", "10.11.2-MariaDB": "", "26.7.0": "",
	} {
		s := &server{source: &source{}, conn: &capture.Server{IsMariaDB: strings.Contains(version, "MariaDB"), Settings: capture.Settings{"version": version}}}
		if err := s.checkVersion(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", version, err)
		}
	}
}
