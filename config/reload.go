package config

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"minikafka/config/provider"
)

// This file reloads the static configs that refer to config providers (docs/design/administration.md).

// ReloadMs is the interval at which a running node resolves its references again.
var ReloadMs = durationKey(extensionPrefix+"config.reload.ms", 10000,
	"Interval at which a running node reads its config providers again and applies changed values; 0 disables reloading (docs/guides/config-providers.md).",
	atLeast(0), hiddenUnlessSet)

// maxResolvePasses limits the attempts to read local files that keep changing.
const maxResolvePasses = 5

// IsReloadable reports whether a static config refers to a provider whose values can change, which
// is any provider except the environment.
func (v *Values) IsReloadable() bool {
	for name := range v.fromProvider {
		for _, match := range referencePattern.FindAllStringSubmatch(v.unresolved[name], -1) {
			if class := v.providers.classes[match[1]]; class != "" && class != provider.EnvVarClass {
				return true
			}
		}
	}
	return false
}

// Reload reads the config providers again and returns the static configuration that a restarted
// node would have. It fails if that node would reject the values. v must be reloadable.
func (v *Values) Reload(ctx context.Context) (*Values, error) {
	r := v.providers.NewResolver()
	resolved, err := r.resolveStable(ctx, v.unresolved)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(changedConfigs(v.static, resolved))) {
		if err := r.rejectBlankValues(name, v.unresolved[name]); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	reloaded, err := v.providers.validateResolved(v.unresolved, resolved)
	if reloaded == nil {
		return nil, err
	}
	if err == nil {
		err = reloaded.CheckSupported()
	}
	return reloaded, reloaded.RedactError(err)
}

// resolveStable resolves props until two passes agree, so that the values of several local files do
// not straddle the update of a mounted volume. It reads remote documents only once.
func (r *Resolver) resolveStable(ctx context.Context, props map[string]string) (map[string]string, error) {
	var previous map[string]string
	for range maxResolvePasses {
		clear(r.blank)
		resolved, err := r.resolveAll(ctx, props)
		if err != nil || maps.Equal(resolved, previous) {
			return resolved, err
		}
		previous = resolved
		maps.DeleteFunc(r.documents, func(id [2]string, _ provider.Lookup) bool {
			return r.providers.classes[id[0]] == provider.FileClass
		})
	}
	return nil, errors.New("the files of a config provider changed during each read")
}

// rejectBlankValues returns an error if a reference in text, the unresolved value of the config name,
// resolved to blank text where that is unsafe. A blank TLS or password config can disable a check:
// without a truststore, every public CA is trusted. A file of a directory provider is blank while a
// writer that does not replace it atomically has truncated it.
func (r *Resolver) rejectBlankValues(name, text string) error {
	isSecurity := isSensitiveName(name) || strings.HasPrefix(stripListenerPrefix(name), "ssl.")
	for _, match := range referencePattern.FindAllStringSubmatch(text, -1) {
		if !r.blank[match[0]] {
			continue
		}
		if isSecurity || r.providers.classes[match[1]] == provider.DirectoryClass {
			return fmt.Errorf("cannot resolve %s: content is empty", redactPlaceholder(match[0]))
		}
	}
	return nil
}

// StaticChange is the part of a reloaded configuration that a running node can apply.
type StaticChange struct {
	// Next is the configuration with the change applied. It keeps the dynamic configs.
	Next *Values
	// AfterRestart is Next with the values that take effect only after a restart.
	AfterRestart *Values
	// Changed holds the sorted names of the configs that the change updates, and RestartRequired
	// those whose new values take effect only after a restart.
	Changed, RestartRequired []string
}

// WithReloaded returns the change from v to the static configs of reloaded, a result of Reload. It
// fails if the same change would be rejected as a dynamic update.
func (v *Values) WithReloaded(reloaded *Values) (StaticChange, error) {
	c := StaticChange{Next: v, AfterRestart: v}
	for _, name := range slices.Sorted(maps.Keys(changedConfigs(v.static, reloaded.static))) {
		if v.requiresRestart(name, reloaded) {
			c.RestartRequired = append(c.RestartRequired, name)
		} else {
			c.Changed = append(c.Changed, name)
		}
	}
	if names := slices.Concat(c.Changed, c.RestartRequired); len(names) > 0 {
		c.AfterRestart = v.withStaticFrom(reloaded, names)
	}
	if len(c.Changed) == 0 {
		return c, nil
	}
	c.Next = v.withStaticFrom(reloaded, c.Changed)
	return c, c.Next.RedactError(v.validateChange(c.Next))
}

// requiresRestart reports whether a running node cannot apply the value that reloaded has for name.
func (v *Values) requiresRestart(name string, reloaded *Values) bool {
	r := Lookup(BrokerScope, stripListenerPrefix(name))
	// Unlike a dynamic update, a reload never opens or closes a listener.
	if r == nil || r.Mode == ReadOnly ||
		matchesAny("listeners advertised.listeners listener.security.protocol.map config.providers sasl.* ssl.principal.mapping.rules", r.Name) {
		return true
	}
	if !IsListenerSetting(name) {
		return false
	}
	static := v.StaticOnly()
	return static.checkInterNodeListeners(static.withStaticFrom(reloaded, []string{name})) != nil
}

// OverriddenByDynamic returns those of the named static configs for which a dynamic config, of the
// same name or a synonym, takes precedence.
func (v *Values) OverriddenByDynamic(names []string) (overridden []string) {
	dynamic := slices.Collect(maps.Keys(mergeProperties(v.cluster, v.broker)))
	for _, name := range dynamic {
		if r := Lookup(BrokerScope, name); r != nil {
			for _, fallback := range r.fallbacks {
				dynamic = append(dynamic, fallback.Name)
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !slices.Contains(dynamic, name) })
}

// StaticOnly returns v without its dynamic configs.
func (v *Values) StaticOnly() *Values { return v.WithDynamic(nil, nil) }

// withStaticFrom returns a copy of v in which the named static configs are as in source.
func (v *Values) withStaticFrom(source *Values, names []string) *Values {
	next := *v
	next.static = withEntriesFrom(v.static, source.static, names)
	next.topicDefaults = &topicDefaultsCache{}
	next.computeEffective()
	return &next
}

// RedactError returns err with the provider values that DescribeConfigs hides replaced by their
// config names. It returns nil if err is nil.
func (v *Values) RedactError(err error) error {
	if err == nil {
		return nil
	}
	var replacements []string
	for _, name := range slices.Sorted(maps.Keys(v.fromProvider)) {
		value := javaTrim(v.static[name])
		isHidden := isSensitiveName(name) || v.hidesProviderValue(name)
		if value != "" && isHidden {
			replacements = append(replacements, value, "[value of "+name+"]")
		}
	}
	return errors.New(strings.NewReplacer(replacements...).Replace(err.Error()))
}
