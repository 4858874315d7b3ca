package daemon

// The container image is empty, so the program embeds time zones and TLS roots. The
// roots are used only if the system has none.
import (
	_ "time/tzdata"

	_ "golang.org/x/crypto/x509roots/fallback"
)
