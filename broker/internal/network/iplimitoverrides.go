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

// addressLimits are the connections that some addresses may have: max.connections.per.ip.overrides, read anew when it has changed.
type addressLimits struct {
	log *slog.Logger

	mu     sync.Mutex
	text   string
	limits map[string]int // by address
}

// of is the limit of an address; false: it has none of its own.
func (a *addressLimits) of(ip, text string) (most int, ok bool) {
	if text == "" {
		return 0, false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.text != text {
		a.text, a.limits = text, a.parse(text)
	}
	most, ok = a.limits[ip]
	return most, ok
}

// lookUpWithin is how long connections wait for the addresses of host names.
const lookUpWithin = 2 * time.Second

func (a *addressLimits) parse(text string) map[string]int {
	ctx, cancel := context.WithTimeout(context.Background(), lookUpWithin)
	defer cancel()
	limits := map[string]int{}
	for entry := range strings.SplitSeq(text, ",") {
		at := strings.LastIndexByte(entry, ':') // an address of IPv6 has more of them
		if at < 0 {
			a.log.Warn("max.connections.per.ip.overrides: this is not host:number", "entry", entry)
			continue
		}
		host, number := strings.Trim(strings.TrimSpace(entry[:at]), "[]"), strings.TrimSpace(entry[at+1:])
		most, err := strconv.Atoi(number)
		addresses := []string{host}
		if err == nil && net.ParseIP(host) == nil {
			addresses, err = net.DefaultResolver.LookupHost(ctx, host)
		}
		if err != nil {
			a.log.Warn("max.connections.per.ip.overrides: an entry has no effect", "entry", entry, "error", err)
			continue
		}
		for _, address := range addresses {
			limits[net.ParseIP(address).String()] = most
		}
	}
	return limits
}
