package testkit

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
)

const configVariable, configPrefix = "XDG_CONFIG_HOME", "mqb-test-config-"

var configAtStart = os.Getenv(configVariable)

// useOwnConfigDir keeps nodes from creating or reading the token of the user who runs the tests. It
// leaves a directory that TestMain or a parent test has chosen.
func useOwnConfigDir() error {
	if os.Getenv(configVariable) != configAtStart || strings.Contains(configAtStart, configPrefix) {
		return nil
	}

	// The go command must still find the user's settings.
	if users, err := os.UserConfigDir(); err == nil && os.Getenv("GOENV") == "" {
		_ = os.Setenv("GOENV", filepath.Join(users, "go", "env"))
	}

	dir, err := os.MkdirTemp("", configPrefix)
	AtEnd(func() { _ = os.RemoveAll(dir) })

	return errors.Join(err, os.Setenv(configVariable, dir))
}
