package access

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"time"
)

// lookupTimeout is short, because a network with a proxy may never answer for outside names.
const lookupTimeout = 2 * time.Second

// numericHost matches spellings of an IPv4 address that Go takes for a name, such as 0x7f.1.
var numericHost = regexp.MustCompile(`(?i)(^|\.)(\d+|0x[0-9a-f]*)\.?$`)

// IsLinkLocal reports whether a host is an address at which clouds hand out the credentials of a machine.
func IsLinkLocal(host string) bool {
	ip, err := netip.ParseAddr(host)
	return err == nil && isLinkLocal(ip.Unmap().WithZone(""))
}

// CheckProxied reports whether routes may ask a proxy to connect to host:port. The proxy chooses among the
// addresses of a name, so all must be allowed. A name that only the proxy can resolve needs a rule for that
// name, unless there are no rules for destinations. resolver may be nil.
func (r *Rules) CheckProxied(ctx context.Context, resolver *net.Resolver, address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil || r == nil || r.allowsName(host, port) {
		return err
	}

	if _, err := netip.ParseAddr(host); err != nil && numericHost.MatchString(host) {
		return deniedAddress(address)
	}

	if err := r.CheckAddress(host, port); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	ips, err := resolver.LookupNetIP(ctx, "ip", host)
	if err != nil && len(r.destinations) > 0 {
		// This is not a Denied, since the name server may be back soon.
		return fmt.Errorf("check the address against --egress: %w (if only the proxy knows the name, start mqbd with --egress %s)", err, address)
	}

	for _, ip := range ips {
		if !r.allowsIP(ip, port) {
			return deniedAddress(address)
		}
	}

	return nil
}
