// Package provider implements Apache Kafka's file, directory and environment variable config
// providers (KIP-297, KIP-421, KIP-993). A provider supplies the value of a reference of the form
// ${ALIAS:[PATH:]KEY}; package config finds and substitutes the references.
package provider

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Supported values of config.providers.ALIAS.class.
const (
	FileClass      = "org.apache.kafka.common.config.provider.FileConfigProvider"
	DirectoryClass = "org.apache.kafka.common.config.provider.DirectoryConfigProvider"
	EnvVarClass    = "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
)

const (
	allowedPathsParam     = "allowed.paths"
	allowlistPatternParam = "allowlist.pattern"
)

// Provider looks up config values that are stored outside the configuration.
type Provider interface {
	// Get returns the value of key at path, which is empty if the reference has no path. A missing
	// key is an error. Errors never contain a value.
	Get(path, key string) (string, error)
}

// Options holds the parameters and dependencies of a Provider.
type Options struct {
	// Params holds the config.providers.ALIAS.param.* properties, without the prefix.
	Params map[string]string
	// Environ holds the NAME=value pairs that EnvVarClass reads. The last duplicate wins.
	Environ []string
	// ParseProperties parses the Java properties files that FileClass reads.
	ParseProperties func([]byte) (map[string]string, error)
}

// New returns the provider for a Kafka class name. It fails if the class is unsupported or a
// parameter is invalid or unknown.
func New(class string, opts Options) (Provider, error) {
	switch class {
	case FileClass:
		allowed, err := newAllowedPaths(opts.Params)
		return fileProvider{allowed, opts.ParseProperties}, err
	case DirectoryClass:
		allowed, err := newAllowedPaths(opts.Params)
		return directoryProvider{allowed}, err
	case EnvVarClass:
		return newEnvProvider(opts)
	}
	return nil, fmt.Errorf("unsupported provider class; use %s, %s or %s", FileClass, DirectoryClass, EnvVarClass)
}

// rejectUnknownParams prevents a misspelled restriction from leaving a provider unrestricted.
func rejectUnknownParams(params map[string]string, supported string) error {
	for _, name := range slices.Sorted(maps.Keys(params)) {
		if name != supported {
			return fmt.Errorf("unknown parameter %q; this provider supports only %s", name, supported)
		}
	}
	return nil
}

// envProvider resolves ${ALIAS:NAME} to an environment variable.
type envProvider struct {
	environ   []string
	allowlist *regexp.Regexp
}

func newEnvProvider(opts Options) (Provider, error) {
	pattern, ok := opts.Params[allowlistPatternParam]
	if !ok {
		pattern = ".*"
	}
	allowlist, err := regexp.Compile("^(?:" + pattern + ")$")
	if err != nil {
		return nil, fmt.Errorf("invalid %s: %w", allowlistPatternParam, err)
	}
	return envProvider{opts.Environ, allowlist}, rejectUnknownParams(opts.Params, allowlistPatternParam)
}

func (p envProvider) Get(path, key string) (string, error) {
	if path != "" {
		return "", errors.New("environment variable references take no path; use ${ALIAS:NAME}")
	}
	if !p.allowlist.MatchString(key) {
		return "", errors.New("environment variable is not allowed; add it to the provider's " + allowlistPatternParam)
	}
	for _, variable := range slices.Backward(p.environ) {
		if name, value, _ := strings.Cut(variable, "="); name == key {
			return value, nil
		}
	}
	return "", errors.New("environment variable is not set; set it or correct the reference")
}
