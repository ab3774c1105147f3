package network

import (
	"context"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"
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
	for entry := range strings.SplitSeq(spec, ",") {
		colon := strings.LastIndexByte(entry, ':') // IPv6 addresses contain colons too.
		if colon < 0 {
			a.log.Warn("ignoring max.connections.per.ip.overrides entry: expected host:count", "entry", entry)
			continue
		}
		host, number := strings.Trim(strings.TrimSpace(entry[:colon]), "[]"), strings.TrimSpace(entry[colon+1:])
		limit, err := strconv.Atoi(number)
		addresses := []string{host}
		if err == nil && net.ParseIP(host) == nil {
			addresses, err = net.DefaultResolver.LookupHost(ctx, host)
		}
		if err != nil {
			a.log.Warn("ignoring invalid max.connections.per.ip.overrides entry", "entry", entry, "error", err)
			continue
		}
		for _, address := range addresses {
			limits[net.ParseIP(address).String()] = limit
		}
	}
	return limits
}
