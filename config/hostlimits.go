package config

import (
	"fmt"
	"strconv"
	"strings"
)

// HostLimit is one entry of max.connections.per.ip.overrides.
type HostLimit struct {
	Host  string // IP address without brackets, or host name.
	Limit int
}

// ParseHostLimits parses a value of max.connections.per.ip.overrides.
func ParseHostLimits(spec string) (limits []HostLimit, err error) {
	for entry := range strings.SplitSeq(spec, ",") {
		entry = strings.TrimSpace(entry)
		if entry == "" {
			continue
		}
		colon := strings.LastIndexByte(entry, ':') // IPv6 addresses contain colons too.
		host := strings.Trim(entry[:max(colon, 0)], "[] ")
		limit, err := strconv.ParseInt(strings.TrimSpace(entry[colon+1:]), 10, 32)
		if host == "" || err != nil {
			return nil, fmt.Errorf("entry %q is not of the form host:count", entry)
		}
		limits = append(limits, HostLimit{host, int(limit)})
	}
	return limits, nil
}

// hostLimitsValidator accepts the values that ParseHostLimits accepts.
type hostLimitsValidator struct{}

func (hostLimitsValidator) check(name string, value any) error {
	spec, _ := value.(string)
	if _, err := ParseHostLimits(spec); err != nil {
		return invalidValueError(name, value, err.Error())
	}
	return nil
}

func (hostLimitsValidator) String() string { return "" }
