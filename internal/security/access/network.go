package access

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path"
	"slices"
	"strings"
	"syscall"
)

// destination is one entry of Options.Egress.
type destination struct {
	host    string       // a pattern; "" for a network
	network netip.Prefix // of addresses
	port    string       // "" is any
}

func parseDestination(text string) (destination, error) {
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		host, port = text, ""
		if inner, ok := strings.CutPrefix(text, "["); ok {
			host = strings.TrimSuffix(inner, "]")
		}
	}

	if network, err := netip.ParsePrefix(host); err == nil {
		return destination{network: network.Masked(), port: port}, nil
	}

	if ip, err := netip.ParseAddr(host); err == nil {
		return destination{network: netip.PrefixFrom(ip, ip.BitLen()), port: port}, nil
	}

	if _, err := path.Match(host, ""); err != nil || host == "" || strings.ContainsAny(host, "/:@[] ") {
		return destination{}, fmt.Errorf("%q is not HOST, *.DOMAIN, an address or a network, with an optional :PORT", text)
	}

	return destination{host: strings.ToLower(host), port: port}, nil
}

// cloud is where AWS instances get their credentials over IPv6. Its IPv4 address, and the addresses of the
// other clouds, are link-local.
var cloud = netip.MustParseAddr("fd00:ec2::254")

func isLinkLocal(ip netip.Addr) bool { return ip.IsLinkLocalUnicast() || ip == cloud }

// allowsIP reports whether routes may connect to an address.
func (r *Rules) allowsIP(ip netip.Addr, port string) bool {
	ip = ip.Unmap().WithZone("")
	if len(r.destinations) == 0 {
		return !isLinkLocal(ip)
	}

	return slices.ContainsFunc(r.destinations, func(d destination) bool {
		return d.host == "" && d.network.Contains(ip) && (d.port == "" || d.port == port)
	})
}

// allowsName reports whether routes may connect to a host whatever its address is.
func (r *Rules) allowsName(host, port string) bool {
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	return slices.ContainsFunc(r.destinations, func(d destination) bool {
		ok, _ := path.Match(d.host, host)
		return d.host != "" && ok && (d.port == "" || port == "" || d.port == port)
	})
}

func deniedAddress(address string) error {
	return &Denied{Reason: "routes may not connect to " + address, Hint: "start mqbd with --egress " + address}
}

// CheckAddress reports whether routes may connect to a host and port; port may be "".
// A name that matches no rule is accepted if there are rules for networks: only Dial knows its address.
func (r *Rules) CheckAddress(host, port string) error {
	if r == nil || r.allowsName(host, port) {
		return nil
	}

	allowed := false
	if ip, err := netip.ParseAddr(host); err == nil {
		allowed = r.allowsIP(ip, port) || port == "" && slices.ContainsFunc(r.destinations, func(d destination) bool { return d.host == "" && d.network.Contains(ip) })
	} else {
		allowed = len(r.destinations) == 0 || slices.ContainsFunc(r.destinations, func(d destination) bool { return d.host == "" })
	}

	if allowed {
		return nil
	}

	if port != "" {
		host = net.JoinHostPort(host, port)
	}

	return deniedAddress(host)
}

// Dialer connects for routes.
type Dialer struct {
	net.Dialer
	Rules *Rules
}

// DialContext is like net.Dialer.DialContext, but enforces the rules. It checks the address that it
// actually connects to, not the result of an earlier DNS lookup.
func (d *Dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if d.Rules == nil {
		return d.Dialer.DialContext(ctx, network, address)
	}

	if strings.HasPrefix(network, "unix") {
		if err := d.Rules.CheckFile(address); err != nil {
			return nil, err
		}

		return d.Dialer.DialContext(ctx, network, address)
	}

	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}

	if d.Rules.allowsName(host, port) {
		return d.Dialer.DialContext(ctx, network, address)
	}

	guarded := d.Dialer
	guarded.ControlContext = func(_ context.Context, _, address string, _ syscall.RawConn) error {
		to, err := netip.ParseAddrPort(address)
		if err != nil {
			return err
		}

		if !d.Rules.allowsIP(to.Addr(), port) {
			return deniedAddress(address)
		}

		return nil
	}

	conn, err := guarded.DialContext(ctx, network, address)
	if denied, ok := errors.AsType[*Denied](err); ok {
		err = denied // drop the dialer's prefix
	}

	return conn, err
}
