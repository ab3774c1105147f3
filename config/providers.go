package config

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"minikafka/config/provider"
)

var configProviders = listKey("config.providers", "",
	"Aliases of the config providers that resolve `${ALIAS:[PATH:]KEY}` references (docs/guides/config-providers.md). "+
		"Unlike in Apache Kafka, dynamic updates are rejected.", clusterWide)

var configRetryTimeoutMs = durationKey(extensionPrefix+"config.retry.timeout.ms", 60000,
	"Time for which a starting node retries a remote config provider that is unavailable or lacks a key (docs/guides/config-providers.md).",
	atLeast(0), hiddenUnlessSet)

var (
	// referencePattern captures the alias, path and key of ${ALIAS:[PATH:]KEY}. Quotes and braces
	// are excluded so that an unterminated reference cannot extend over the next JAAS option.
	referencePattern = regexp.MustCompile(`\$\{([^{}":]*):(?:([^{}":]*):)?([^{}"]*)\}`)
	// printablePlaceholder matches placeholders that errors may quote. Other forms, such as the
	// shell's ${NAME:-default}, may contain a password.
	printablePlaceholder = regexp.MustCompile(`^\$\{[\w.-]+(:[\w./][\w./?&=%-]*)*\}`)
)

// HasPlaceholder reports whether value contains "${", the start of a config provider reference or
// of an unexpanded template variable. Such text is predictable and must not be used as a password.
func HasPlaceholder(value string) bool { return strings.Contains(value, "${") }

// ResolveReferences returns a copy of a client's properties with all config provider references
// substituted, using the providers that props declares and the process environment. It fails if a
// provider is invalid, a reference cannot be resolved, or a sensitive value has another
// placeholder.
func ResolveReferences(props map[string]string) (map[string]string, error) {
	p, err := NewProviders(props)
	if err != nil {
		return nil, err
	}
	return p.NewResolver().resolveAll(context.Background(), props)
}

// ErrRemoteProvider matches the errors that depend on the state of a remote store, including a
// missing document or key. A later attempt may succeed.
var ErrRemoteProvider = provider.ErrRemote

// Providers holds the declared config providers. It is safe for concurrent use, and nil is a valid
// empty set. Errors name the reference and never contain a value.
type Providers struct {
	byAlias map[string]provider.Provider
	classes map[string]string // By alias.
	// missingRestrictions holds the result of provider.MissingRestriction, by alias.
	missingRestrictions map[string]string
}

// NewProviders creates the providers that props declares under config.providers, without contacting
// a server. It fails if a class or parameter is invalid or unknown.
func NewProviders(props map[string]string) (*Providers, error) { return newProviders(props, nil) }

// newProviders is like NewProviders. A nil environ means os.Environ.
func newProviders(props map[string]string, environ []string) (*Providers, error) {
	if environ == nil {
		environ = os.Environ()
	}
	r := &Providers{
		byAlias:             map[string]provider.Provider{},
		classes:             map[string]string{},
		missingRestrictions: map[string]string{},
	}
	for _, alias := range providerAliases(props) {
		prefix := configProviders.Name() + "." + alias
		params := map[string]string{}
		for name, value := range props {
			if param, ok := strings.CutPrefix(name, prefix+".param."); ok {
				params[param] = javaTrim(value)
			}
		}
		class := javaTrim(props[prefix+".class"])
		p, err := provider.New(class, provider.Options{
			Params:          params,
			Environ:         environ,
			ParseProperties: ParseProperties,
		})
		if err != nil {
			return nil, fmt.Errorf("%s.class=%q: %w", prefix, class, err)
		}
		r.byAlias[alias], r.classes[alias] = p, class
		r.missingRestrictions[alias] = provider.MissingRestriction(class, params)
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

// lookup returns the provider with the given alias, or nil if there is none.
func (p *Providers) lookup(alias string) provider.Provider {
	if p == nil {
		return nil
	}
	return p.byAlias[alias]
}

// hasReference reports whether value refers to a declared provider.
func (p *Providers) hasReference(value string) bool {
	return slices.ContainsFunc(referencePattern.FindAllStringSubmatch(value, -1), func(match []string) bool {
		return p.lookup(match[1]) != nil
	})
}

// undeclaredAliasWarnings returns a message for each config that refers to an undeclared alias. The
// messages omit the rest of the reference, which may be a secret, as in ${NAME:-default}.
func (p *Providers) undeclaredAliasWarnings(props map[string]string) (warnings []string) {
	for _, name := range slices.Sorted(maps.Keys(props)) {
		for _, match := range referencePattern.FindAllStringSubmatch(props[name], -1) {
			if p.lookup(match[1]) == nil {
				warnings = append(warnings, fmt.Sprintf(
					"%s: alias %q is not declared in config.providers, so the reference stays literal",
					name, match[1]))
				break
			}
		}
	}
	return warnings
}

// IsSource reports whether source has the form ALIAS:PATH with a declared alias.
func (p *Providers) IsSource(source string) bool {
	alias, _, ok := strings.Cut(source, ":")
	return ok && p.lookup(alias) != nil
}

// Document returns the unparsed document at source, which has the form ALIAS:PATH. A missing or
// blank document is an error. References in the document are not resolved.
func (p *Providers) Document(ctx context.Context, source string) ([]byte, error) {
	if !p.IsSource(source) {
		return nil, fmt.Errorf("invalid source %q: expected ALIAS:PATH with an alias declared in config.providers",
			source)
	}
	alias, path, _ := strings.Cut(source, ":")
	data, err := p.lookup(alias).Document(ctx, path)
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", source, err)
	}
	return data, nil
}

// CheckReferences returns an error if source is the ALIAS:PATH of a remote document and text, a part
// of that document, refers to a local provider without an allowlist. Write access to the store must
// not give access to every file and environment variable of this process.
func (p *Providers) CheckReferences(source, text string) error {
	if alias, _, _ := strings.Cut(source, ":"); !p.IsSource(source) || !provider.IsRemote(p.classes[alias]) {
		return nil
	}
	for _, match := range referencePattern.FindAllStringSubmatch(text, -1) {
		if param := p.missingRestrictions[match[1]]; param != "" {
			return fmt.Errorf("a remote document may use provider %[1]s only if %[2]s.%[1]s.param.%[3]s is set",
				match[1], configProviders.Name(), param)
		}
	}
	return nil
}

// Resolver substitutes references. It reads each document once, so related values such as a key and
// its certificate come from the same version. It is not safe for concurrent use.
type Resolver struct {
	providers *Providers
	documents map[[2]string]provider.Lookup // By alias and path.
	blank     map[string]bool               // References that resolved to blank text.
}

// NewResolver returns a Resolver that has not read any document.
func (p *Providers) NewResolver() *Resolver {
	return &Resolver{providers: p, documents: map[[2]string]provider.Lookup{}, blank: map[string]bool{}}
}

// Resolve substitutes the ${ALIAS:[PATH:]KEY} references in text. Any other placeholder is an
// error. Resolved values are not expanded again.
func (r *Resolver) Resolve(ctx context.Context, text string) (string, error) {
	return r.substitute(ctx, text, rejectPlaceholder)
}

func (r *Resolver) get(ctx context.Context, alias, path, key string) (string, error) {
	id := [2]string{alias, path}
	if r.documents[id] == nil {
		lookup, err := r.providers.lookup(alias).Load(ctx, path)
		if err != nil {
			return "", err
		}
		r.documents[id] = lookup
	}
	return r.documents[id](key)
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

func (r *Resolver) resolveAll(ctx context.Context, props map[string]string) (map[string]string, error) {
	resolved := make(map[string]string, len(props))
	for _, name := range slices.Sorted(maps.Keys(props)) {
		value, err := r.resolveValue(ctx, name, props[name])
		if err != nil {
			return nil, err
		}
		resolved[name] = value
	}
	return resolved, nil
}

// resolveValue substitutes the references in the value of a config. As in Kafka, a reference to an
// undeclared alias stays literal, but in a sensitive value it is an error.
func (r *Resolver) resolveValue(ctx context.Context, name, value string) (string, error) {
	resolved, err := r.substitute(ctx, value, func(literal string) error {
		if HasPlaceholder(literal) && isSensitiveName(name) {
			return rejectPlaceholder(literal)
		}
		return nil
	})
	if err != nil {
		return "", fmt.Errorf("%s: %w", name, err)
	}
	// Without a truststore, a listener accepts client certificates from every public CA.
	base := stripListenerPrefix(name)
	isTruststore := base == "ssl.truststore.location" || base == "ssl.truststore.certificates"
	if isTruststore && resolved != value && strings.TrimSpace(resolved) == "" {
		return "", fmt.Errorf("%s: cannot resolve %s: content is empty; remove the config to trust the system's CAs",
			name, redactPlaceholder(strings.TrimSpace(value)))
	}
	return resolved, nil
}

// substitute replaces the references to declared providers in a single pass, so provider output is
// never expanded. checkLiteral validates the text between them.
func (r *Resolver) substitute(ctx context.Context, text string, checkLiteral func(string) error) (string, error) {
	var resolved strings.Builder
	consumed := 0
	for _, span := range referencePattern.FindAllStringIndex(text, -1) {
		match := referencePattern.FindStringSubmatch(text[span[0]:span[1]])
		if r.providers.lookup(match[1]) == nil {
			continue
		}
		literal := text[consumed:span[0]]
		if err := checkLiteral(literal); err != nil {
			return "", err
		}
		replacement, err := r.get(ctx, match[1], match[2], match[3])
		if err != nil {
			return "", fmt.Errorf("cannot resolve %s: %w", redactPlaceholder(match[0]), err)
		}
		if strings.TrimSpace(replacement) == "" {
			r.blank[match[0]] = true
		}
		resolved.WriteString(literal + replacement)
		consumed = span[1]
	}
	if err := checkLiteral(text[consumed:]); err != nil {
		return "", err
	}
	return resolved.String() + text[consumed:], nil
}

func rejectPlaceholder(text string) error {
	start := strings.Index(text, "${")
	if start < 0 {
		return nil
	}
	return fmt.Errorf("unresolved placeholder %s; use ${ALIAS:[PATH:]KEY} with an alias "+
		"declared in config.providers (see docs/guides/config-providers.md)", redactPlaceholder(text[start:]))
}

// redactPlaceholder returns the placeholder at the start of text, or "${...}" if it may contain a
// password.
func redactPlaceholder(text string) string {
	return cmp.Or(printablePlaceholder.FindString(text), "${...}")
}

// isSensitiveName reports whether name is a password config, with or without a prefix.
func isSensitiveName(name string) bool {
	return slices.ContainsFunc(declaredConfigs, func(r *Definition) bool {
		return r.Sensitive() && strings.HasSuffix(name, r.Name)
	})
}

// loadStatic resolves and validates static broker properties.
func (r *Resolver) loadStatic(ctx context.Context, props map[string]string) (*Values, error) {
	resolved, err := r.resolveAll(ctx, props)
	if err != nil {
		return nil, err
	}
	return r.providers.validateResolved(props, resolved)
}

// validateResolved returns the Values of resolved, the result of resolving props. The Values may be
// non-nil even if they are invalid.
func (p *Providers) validateResolved(props, resolved map[string]string) (*Values, error) {
	fromProvider := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(props)) {
		if resolved[name] == props[name] {
			continue
		}
		fromProvider[name] = true
		if def := Lookup(BrokerScope, stripListenerPrefix(name)); def != nil {
			// The parse error is discarded because it quotes the resolved value.
			if _, err := def.Parse(resolved[name]); err != nil {
				return nil, fmt.Errorf(
					"%s: %s does not resolve to a valid %s; see docs/reference/configs.md for the allowed values",
					name, strings.Join(referencePattern.FindAllString(props[name], -1), " "), def.Type)
			}
		}
	}
	v, err := newValidatedValues(resolved, fromProvider)
	if v != nil {
		v.providers, v.unresolved = p, maps.Clone(props)
	}
	return v, err
}

// Providers returns the config providers that the static configuration declares.
func (v *Values) Providers() *Providers { return v.providers }

// FromProvider reports whether a config provider supplied any part of the static value of name.
func (v *Values) FromProvider(name string) bool { return v.fromProvider[name] }

// CheckResolved returns an error if a sensitive static config contains an unresolved placeholder.
// That is possible only if v was created by New, which does not run config providers.
func (v *Values) CheckResolved() error {
	for _, name := range slices.Sorted(maps.Keys(v.static)) {
		if err := rejectPlaceholder(v.static[name]); err != nil && isSensitiveName(name) && !v.fromProvider[name] {
			return fmt.Errorf("%s: %w, and create the configuration with config.Load", name, err)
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
		refersToProvider := false
		if HasPlaceholder(value) {
			refersToProvider = isSensitiveName(name) || usesAlias(value)
		}
		if isProviderConfig(name) || refersToProvider {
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
		for _, name := range dynamicConfigsUsingProviders(
			level, append(providerAliases(v.static), providerAliases(level)...),
		) {
			delete(level, name)
			v.ignoredDynamic = append(v.ignoredDynamic, Finding{
				name, Ignored, "config providers are supported only in the static configuration",
			})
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
	if !v.fromProvider[name] || r == nil {
		return false
	}
	isText := r.Type == String || r.Type == List
	if !isText || r.accepted != nil || matchesAny(publicConfigs, r.Name) {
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
