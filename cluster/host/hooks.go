//go:build mqbhooks

package host

import _ "github.com/mqbridge/mqb/internal/hook/armed" // each program that runs routes links this package
