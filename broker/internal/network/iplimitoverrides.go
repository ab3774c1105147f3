package network

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"minikafka/config"
)

// ipLimitOverrides caches the parsed value of max.connections.per.ip.overrides.
type ipLimitOverrides struct {
	log *slog.Logger

	mu     sync.Mutex
	spec   string
	limits map[string]int // Connection limits by IP address.
}

// lookup returns the connection limit for ip, or false if spec has no override for it. It reparses
// spec when it has changed.
func (a *ipLimitOverrides) lookup(ip, spec string) (limit int, ok bool) {
	if spec == "" {
		return 0, false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.spec != spec {
		a.spec, a.limits = spec, a.parse(spec)
	}
	limit, ok = a.limits[ip]
	return limit, ok
}

// hostLookupTimeout limits how long resolving the host names in the overrides delays new
// connections.
const hostLookupTimeout = 2 * time.Second

func (a *ipLimitOverrides) parse(spec string) map[string]int {
	ctx, cancel := context.WithTimeout(context.Background(), hostLookupTimeout)
	defer cancel()
	limits := map[string]int{}
	entries, _ := config.ParseHostLimits(spec) // The config's validator has accepted spec.
	for _, e := range entries {
		addresses, err := resolveHost(ctx, e.Host)
		if err != nil {
			a.log.Warn("ignoring max.connections.per.ip.overrides entry", "host", e.Host, "error", err)
		}
		for _, address := range addresses {
			limits[address.String()] = e.Limit
		}
	}
	return limits
}

// resolveHost returns the addresses of a host name or IP address.
func resolveHost(ctx context.Context, host string) ([]net.IP, error) {
	return net.DefaultResolver.LookupIP(ctx, "ip", host)
}

// CheckIPLimitOverrides returns an error if a proposed dynamic max.connections.per.ip.overrides
// has a host that does not resolve, or a limit that could lock out local tools or a node at one of
// nodeHosts. Entries that are the same as in current pass.
func CheckIPLimitOverrides(ctx context.Context, current, next *config.Values, nodeHosts []string) error {
	ctx, cancel := context.WithTimeout(ctx, hostLookupTimeout)
	defer cancel()
	key := config.MaxConnectionsPerIPOverrides
	existing, _ := config.ParseHostLimits(config.Get(current, key))
	entries, err := config.ParseHostLimits(config.Get(next, key))
	if err != nil {
		return err
	}
	nodes := sync.OnceValue(func() (all []net.IP) {
		for _, host := range nodeHosts {
			addresses, _ := resolveHost(ctx, host) // A node that is down may have no address.
			all = append(all, addresses...)
		}
		return all
	})
	isProtected := func(ip net.IP) bool { return ip.IsLoopback() || slices.ContainsFunc(nodes(), ip.Equal) }
	for _, e := range entries {
		if slices.Contains(existing, e) {
			continue
		}
		addresses, err := resolveHost(ctx, e.Host)
		if err != nil {
			return fmt.Errorf("%s: %w", key.Name(), err)
		}
		if e.Limit < minDynamicConnectionLimit && slices.ContainsFunc(addresses, isProtected) {
			return fmt.Errorf(
				"%s: %s is a loopback address or the address of a node, so its dynamic limit must be at least %d",
				key.Name(), e.Host, minDynamicConnectionLimit)
		}
	}
	return nil
}
