package config

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"minikafka/config/provider"
)

var configProviders = listKey("config.providers", "",
	"Aliases of the config providers that resolve `${ALIAS:[PATH:]KEY}` references at startup (docs/guides/config-providers.md). "+
		"Unlike in Apache Kafka, dynamic updates are rejected.", clusterWide)

var (
	// referencePattern captures the alias, path and key of ${ALIAS:[PATH:]KEY}. Quotes and braces
	// are excluded so that an unterminated reference cannot extend over the next JAAS option.
	referencePattern = regexp.MustCompile(`\$\{([^{}":]*):(?:([^{}":]*):)?([^{}"]*)\}`)
	// printablePlaceholder matches placeholders that errors may quote. Other forms, such as the
	// shell's ${NAME:-default}, may contain a password.
	printablePlaceholder = regexp.MustCompile(`^\$\{[\w.-]+(:[\w./][\w./-]*)*\}`)
)

// HasPlaceholder reports whether value contains "${", the start of a config provider reference or
// of an unexpanded template variable. Such text is predictable and must not be used as a password.
func HasPlaceholder(value string) bool { return strings.Contains(value, "${") }

// ResolveReferences returns a copy of a client's properties with all config provider references
// substituted, using the providers that props declares and the process environment. It fails if a
// provider is invalid, a reference cannot be resolved, or a sensitive value has another
// placeholder.
func ResolveReferences(props map[string]string) (map[string]string, error) {
	r, err := newReferenceResolver(props, nil)
	if err != nil {
		return nil, err
	}
	return r.resolveAll(props)
}

// referenceResolver holds the declared config providers by alias.
type referenceResolver map[string]provider.Provider

// newReferenceResolver creates the providers declared in props. A nil environ means os.Environ.
func newReferenceResolver(props map[string]string, environ []string) (referenceResolver, error) {
	if environ == nil {
		environ = os.Environ()
	}
	r := referenceResolver{}
	for _, alias := range providerAliases(props) {
		prefix := configProviders.Name() + "." + alias
		params := map[string]string{}
		for name, value := range props {
			if param, ok := strings.CutPrefix(name, prefix+".param."); ok {
				params[param] = javaTrim(value)
			}
		}
		class := javaTrim(props[prefix+".class"])
		p, err := provider.New(class, provider.Options{Params: params, Environ: environ, ParseProperties: ParseProperties})
		if err != nil {
			return nil, fmt.Errorf("%s.class=%q: %w", prefix, class, err)
		}
		r[alias] = p
	}
	// Ignoring a misspelled key could leave a provider without its allowlist.
	for _, name := range slices.Sorted(maps.Keys(props)) {
		if strings.HasPrefix(name, configProviders.Name()+".") && !configuresDeclaredProvider(name, props) {
			return nil, fmt.Errorf("%s: unknown config provider key; use config.providers.ALIAS.class or "+
				"config.providers.ALIAS.param.NAME with an alias declared in config.providers", name)
		}
	}
	return r, nil
}

func providerAliases(props map[string]string) []string {
	return strings.FieldsFunc(props[configProviders.Name()], func(c rune) bool { return c == ',' || c <= ' ' })
}

// isProviderConfig reports whether name is config.providers or has it as a prefix.
func isProviderConfig(name string) bool {
	return strings.HasPrefix(name+".", configProviders.Name()+".")
}

// configuresDeclaredProvider reports whether name is the class or a parameter of a provider in
// props.
func configuresDeclaredProvider(name string, props map[string]string) bool {
	return slices.ContainsFunc(providerAliases(props), func(alias string) bool {
		prefix := configProviders.Name() + "." + alias
		return name == prefix+".class" || strings.HasPrefix(name, prefix+".param.")
	})
}

func (r referenceResolver) resolveAll(props map[string]string) (map[string]string, error) {
	resolved := make(map[string]string, len(props))
	for _, name := range slices.Sorted(maps.Keys(props)) {
		value, err := r.resolveValue(name, props[name])
		if err != nil {
			return nil, err
		}
		resolved[name] = value
	}
	return resolved, nil
}

// resolveValue substitutes references in a single pass, so provider output is never expanded. As in
// Kafka, a reference to an undeclared alias stays literal, but in a sensitive value it is an error.
func (r referenceResolver) resolveValue(name, value string) (string, error) {
	var resolved strings.Builder
	consumed := 0
	for _, span := range referencePattern.FindAllStringIndex(value, -1) {
		match := referencePattern.FindStringSubmatch(value[span[0]:span[1]])
		p, ok := r[match[1]]
		if !ok {
			continue
		}
		literal := value[consumed:span[0]]
		if err := rejectSensitivePlaceholder(name, literal); err != nil {
			return "", err
		}
		replacement, err := p.Get(match[2], match[3])
		if err != nil {
			return "", fmt.Errorf("%s: cannot resolve %s: %w", name, redactPlaceholder(match[0]), err)
		}
		resolved.WriteString(literal + replacement)
		consumed = span[1]
	}
	return resolved.String() + value[consumed:], rejectSensitivePlaceholder(name, value[consumed:])
}

func rejectSensitivePlaceholder(name, value string) error {
	start := strings.Index(value, "${")
	if start < 0 || !isSensitiveName(name) {
		return nil
	}
	return fmt.Errorf("%s: unresolved placeholder %s in a sensitive value; use ${ALIAS:[PATH:]KEY} with an alias "+
		"declared in config.providers (see docs/guides/config-providers.md)", name, redactPlaceholder(value[start:]))
}

// redactPlaceholder returns the placeholder at the start of text, or "${...}" if it may contain a
// password.
func redactPlaceholder(text string) string {
	return cmp.Or(printablePlaceholder.FindString(text), "${...}")
}

// isSensitiveName reports whether name is a password config, with or without a prefix.
func isSensitiveName(name string) bool {
	return slices.ContainsFunc(declaredConfigs, func(r *Definition) bool { return r.Sensitive() && strings.HasSuffix(name, r.Name) })
}

// loadStatic resolves and validates static broker properties.
func (r referenceResolver) loadStatic(props map[string]string) (*Values, error) {
	resolved, err := r.resolveAll(props)
	if err != nil {
		return nil, err
	}
	fromProvider := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(props)) {
		if resolved[name] == props[name] {
			continue
		}
		fromProvider[name] = true
		if def := Lookup(BrokerScope, stripListenerPrefix(name)); def != nil {
			// The parse error is discarded because it quotes the resolved value.
			if _, err := def.Parse(resolved[name]); err != nil {
				return nil, fmt.Errorf("%s: %s does not resolve to a valid %s; see docs/reference/configs.md for the allowed values",
					name, strings.Join(referencePattern.FindAllString(props[name], -1), " "), def.Type)
			}
		}
	}
	return newValidatedValues(resolved, fromProvider)
}

// FromProvider reports whether a config provider supplied any part of the static value of name.
func (v *Values) FromProvider(name string) bool { return v.fromProvider[name] }

// CheckResolved returns an error if a sensitive static config contains an unresolved placeholder.
// That is possible only if v was created by New, which does not run config providers.
func (v *Values) CheckResolved() error {
	for _, name := range slices.Sorted(maps.Keys(v.static)) {
		if err := rejectSensitivePlaceholder(name, v.static[name]); err != nil && !v.fromProvider[name] {
			return fmt.Errorf("%w, and create the configuration with config.Load", err)
		}
	}
	return nil
}

// dynamicConfigsUsingProviders returns the sorted names of the dynamic configs that declare a
// provider, refer to a declared provider, or are sensitive and contain a placeholder. These are
// never resolved: that would let a client read the broker's files and environment (compare
// CVE-2024-31141).
func dynamicConfigsUsingProviders(props map[string]string, declaredAliases []string) (names []string) {
	aliases := map[string]bool{}
	for _, alias := range declaredAliases {
		aliases[alias] = true
	}
	usesAlias := func(value string) bool {
		_, value, _ = strings.Cut(value, "${")
		for reference := range strings.SplitSeq(value, "${") {
			if alias, _, ok := strings.Cut(reference, ":"); ok && aliases[alias] {
				return true
			}
		}
		return false
	}
	for name, value := range props {
		if isProviderConfig(name) || HasPlaceholder(value) && (isSensitiveName(name) || usesAlias(value)) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// dropDynamicConfigsUsingProviders removes the dynamic configs that need a config provider.
// ValidateBroker rejects them, but a metadata log written by Apache Kafka may contain them.
func (v *Values) dropDynamicConfigsUsingProviders() {
	for _, level := range []map[string]string{v.broker, v.cluster} {
		for _, name := range dynamicConfigsUsingProviders(level, append(providerAliases(v.static), providerAliases(level)...)) {
			delete(level, name)
			v.ignoredDynamic = append(v.ignoredDynamic, Finding{name, Ignored, "config providers are supported only in the static configuration"})
		}
	}
}

// IgnoredDynamic returns the stored dynamic configs that are not in effect, because they need a
// config provider or because ApplyStored rejected them.
func (v *Values) IgnoredDynamic() []Finding { return v.ignoredDynamic }

// publicConfigs are described even if a provider supplied them. Clients learn their values from
// other responses, or migration checks need them.
const publicConfigs = "listeners advertised.listeners listener.security.protocol.map inter.broker.listener.name controller.* " +
	"sasl.enabled.mechanisms sasl.mechanism.* log.dir log.dirs broker.rack"

// hidesProviderValue reports whether DescribeConfigs must hide the static value of name because a
// provider supplied it and it is free-form text, which may embed a secret.
func (v *Values) hidesProviderValue(name string) bool {
	r := Lookup(BrokerScope, stripListenerPrefix(name))
	if !v.fromProvider[name] || r == nil || r.Type != String && r.Type != List || r.accepted != nil || matchesAny(publicConfigs, r.Name) {
		return false
	}
	switch validator := r.Validator.(type) {
	case OneOf:
		return false
	case ListOf:
		return len(validator.Values) == 0
	}
	return true
}
