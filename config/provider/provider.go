// Package provider implements config providers: Apache Kafka's file, directory and environment
// variable providers (KIP-297, KIP-421, KIP-993), and providers for etcd, Consul, Vault and HTTP
// servers. A provider supplies the value of a reference of the form ${ALIAS:[PATH:]KEY}; package
// config finds and substitutes the references.
package provider

import (
	"bytes"
	"context"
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
	EtcdClass      = "etcd"
	ConsulClass    = "consul"
	VaultClass     = "vault"
	HTTPClass      = "http"
)

const (
	allowedPathsParam     = "allowed.paths"
	allowlistPatternParam = "allowlist.pattern"
)

var errKeyNotFound = errors.New("key not found in the document; add it or correct the reference")

// Provider looks up config values that are stored outside the configuration. Its methods are safe
// for concurrent use, and errors never contain a value or a credential.
type Provider interface {
	// Load reads the keys at path, which is empty if the reference has no path. Keys of one document
	// come from a single read.
	Load(ctx context.Context, path string) (Lookup, error)
	// Document returns the unparsed content at path. A missing or blank document is an error.
	Document(ctx context.Context, path string) ([]byte, error)
}

// Lookup returns the value of a key. A missing key is an error.
type Lookup func(key string) (string, error)

// Options holds the parameters and dependencies of a Provider.
type Options struct {
	// Params holds the config.providers.ALIAS.param.* properties, without the prefix.
	Params map[string]string
	// Environ holds the NAME=value pairs that EnvVarClass reads. The last duplicate wins.
	Environ []string
	// ParseProperties parses the Java properties documents that providers read.
	ParseProperties func([]byte) (map[string]string, error)
}

// New returns the provider for a class name without contacting a server. It fails if the class is
// unsupported or a parameter is invalid or unknown.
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
	case EtcdClass:
		return newRemoteProvider(&etcdStore{}, opts, usernameParam, passwordFileParam)
	case ConsulClass:
		return newRemoteProvider(consulStore{}, opts, tokenFileParam, namespaceParam)
	case VaultClass:
		opts.ParseProperties = parseVaultSecret
		p, err := newRemoteProvider(vaultStore{}, opts, tokenFileParam, namespaceParam, mountParam)
		return vaultProvider{p}, err
	case HTTPClass:
		return newRemoteProvider(httpStore{}, opts, tokenFileParam, usernameParam, passwordFileParam)
	}
	return nil, fmt.Errorf("unsupported provider class; use %s, %s, %s, %s, %s, %s or %s",
		EtcdClass, ConsulClass, VaultClass, HTTPClass, FileClass, DirectoryClass, EnvVarClass)
}

// IsRemote reports whether providers of a class read from a server.
func IsRemote(class string) bool {
	return slices.Contains([]string{EtcdClass, ConsulClass, VaultClass, HTTPClass}, class)
}

// MissingRestriction returns the name of the parameter that would limit a local provider, if the
// provider can read every file or environment variable. Otherwise it returns "".
func MissingRestriction(class string, params map[string]string) string {
	param := map[string]string{
		FileClass:      allowedPathsParam,
		DirectoryClass: allowedPathsParam,
		EnvVarClass:    allowlistPatternParam,
	}[class]
	if params[param] != "" {
		return ""
	}
	return param
}

// rejectUnknownParams prevents a misspelled restriction from leaving a provider unrestricted.
func rejectUnknownParams(params map[string]string, supported ...string) error {
	for _, name := range slices.Sorted(maps.Keys(params)) {
		if !slices.Contains(supported, name) {
			return fmt.Errorf("unknown parameter %q; this provider supports only %s",
				name, strings.Join(supported, ", "))
		}
	}
	return nil
}

// rejectEmpty passes on the result of a read, but turns blank content into an error.
func rejectEmpty(data []byte, err error) ([]byte, error) {
	if err == nil && len(bytes.TrimSpace(data)) == 0 {
		return nil, errors.New("content is empty")
	}
	return data, err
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

func (p envProvider) Load(_ context.Context, path string) (Lookup, error) {
	if path != "" {
		return nil, errors.New("environment variable references take no path; use ${ALIAS:NAME}")
	}
	return p.lookup, nil
}

func (p envProvider) Document(_ context.Context, name string) ([]byte, error) {
	value, err := p.lookup(name)
	return rejectEmpty([]byte(value), err)
}

func (p envProvider) lookup(key string) (string, error) {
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
