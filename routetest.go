package mqb

import (
	"context"
	"errors"
	"strings"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/routetest"
)

// Test runs the tests of a YAML text, like mqbctl test. Its error has the diff of each test that fails.
//
// It starts no node, and opens no input or output. Handlers really run, with their effects, so give them fakes
// of their services. Each test starts without the keys of [Once].
func Test(ctx context.Context, routes string, plugins ...Plugin) error {
	registry, err := Registry(plugins...)
	if err != nil {
		return err
	}

	report, err := routetest.Run(ctx, registry, "routes", []byte(routes), nil)
	if invalid, ok := errors.AsType[*catalog.Invalid](err); ok {
		return errors.Join(invalid.Problems...)
	}

	for _, result := range report.Tests {
		if !result.Passed {
			err = errors.Join(err, errors.New(strings.Join(result.Lines(), "\n")))
		}
	}

	return err
}
