package config

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// This file decides which listener settings can change while a node runs. It corresponds to Kafka's
// DynamicListenerConfig.

// IsListenerSetting reports whether a broker config defines a listener, or its security or limits.
func IsListenerSetting(name string) bool {
	base := stripListenerPrefix(name)
	if Lookup(BrokerScope, base) == nil {
		return false
	}
	return base != name || matchesAny("listeners listener.security.protocol.map ssl.* sasl.*", name)
}

// ListenerSettingsDiffer reports whether any listener setting differs between a and b.
func ListenerSettingsDiffer(a, b *Values) bool { return len(differingListenerSettings(a, b)) > 0 }

func differingListenerSettings(a, b *Values) []string {
	var names []string
	for _, pair := range [][2]map[string]string{{a.broker, b.broker}, {a.cluster, b.cluster}, {a.static, b.static}} {
		names = slices.AppendSeq(names, maps.Keys(changedConfigs(pair[0], pair[1])))
		names = slices.AppendSeq(names, maps.Keys(changedConfigs(pair[1], pair[0])))
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !IsListenerSetting(name) })
	slices.Sort(names)
	return slices.Compact(names)
}

// UsesTLS reports whether the protocol is SSL or SASL_SSL.
func (p SecurityProtocol) UsesTLS() bool { return p == SSL || p == SASLSSL }

// UsesSASL reports whether the protocol is SASL_PLAINTEXT or SASL_SSL.
func (p SecurityProtocol) UsesSASL() bool { return p == SASLPlaintext || p == SASLSSL }

// ListenerLimit returns max.connections or max.connection.creation.rate as set with a listener's
// prefix. The result is false if the listener has no limit of its own.
func (v *Values) ListenerLimit(listener string, k Key[int32]) (int32, bool) {
	text, ok := v.Raw(listenerConfigPrefix(listener) + k.Name())
	if !ok {
		return 0, false
	}
	parsed, err := k.def.Parse(text)
	n, _ := parsed.(int64)
	return int32(n), err == nil
}

// InterNodeListeners returns the listeners over which this node connects to other nodes or accepts
// their connections. Only the name and protocol are set.
func InterNodeListeners(v *Values) (list []Listener) {
	names := slices.Clone(Get(v, controllerListeners))
	if name, err := InterBrokerListener(v); err == nil && IsBroker(v) {
		names = append(names, name)
	}
	for _, name := range names {
		if protocol, err := ListenerSecurityProtocol(v, name); err == nil {
			list = append(list, Listener{Name: name, Protocol: protocol})
		}
	}
	return list
}

// ChangedSecurityConfigs returns the unprefixed names of the TLS and SASL configs whose effective
// values for listener l differ between v and next.
func (v *Values) ChangedSecurityConfigs(next *Values, l Listener) (names []string) {
	mechanisms := []string{""}
	if l.Protocol.UsesSASL() {
		mechanisms = append(mechanisms, Get(v.Listener(l.Name, ""), SaslEnabledMechanisms)...)
	}
	for _, mechanism := range mechanisms {
		a := v.Listener(l.Name, mechanism)
		b := next.Listener(l.Name, mechanism)
		for _, r := range declaredConfigs {
			usedByTLS := l.Protocol.UsesTLS() && matchesAny("ssl.*", r.Name)
			usedBySASL := l.Protocol.UsesSASL() && matchesAny("sasl.* connections.max.reauth.ms", r.Name)
			used := usedByTLS || usedBySASL
			if used && !reflect.DeepEqual(a.effective[r.slot], b.effective[r.slot]) {
				names = append(names, r.Name)
			}
		}
	}
	if l.Protocol.UsesTLS() && ClientAuth(v, l) != ClientAuth(next, l) {
		names = append(names, sslClientAuth.Name())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ConfigsRequiringReopen returns the changed configs of listener l that are read only when the
// listener is opened.
func (v *Values) ConfigsRequiringReopen(next *Values, l Listener) []string {
	return slices.DeleteFunc(v.ChangedSecurityConfigs(next, l), func(name string) bool {
		return !matchesAny("sasl.* ssl.principal.mapping.rules", name)
	})
}

// checkEndpointsUnchanged rejects changes to the listeners that clients and other nodes know from
// this node's registration.
func (v *Values) checkEndpointsUnchanged(next *Values) error {
	var registered [2][]Listener
	for i, values := range []*Values{v, next} {
		all, err := BoundListeners(values)
		if err != nil {
			return err
		}
		registered[i] = slices.DeleteFunc(all, func(l Listener) bool {
			return !l.Advertised && !slices.Contains(Get(v, controllerListeners), l.Name)
		})
	}
	for _, l := range slices.Concat(registered[0], registered[1]) {
		if !slices.Contains(registered[0], l) || !slices.Contains(registered[1], l) {
			return &Error{Text: fmt.Sprintf("Listener %s cannot be added, removed or changed dynamically, because it is advertised or a controller listener. "+
				"Change it in the static configuration and restart the node. If advertised.listeners is not set, all listeners are advertised.", l.Name)}
		}
	}
	if !slices.Equal(InterNodeListeners(v), InterNodeListeners(next)) {
		return &Error{
			Text: "The security protocol of an inter-broker or controller listener cannot be updated dynamically.",
		}
	}
	return nil
}

// checkInterNodeListeners allows only changes that the caller can verify against other nodes:
// keystores, truststores and ssl.client.auth.
func (v *Values) checkInterNodeListeners(next *Values) error {
	brokerListeners, err := Listeners(v)
	if err != nil {
		return err
	}
	for _, l := range InterNodeListeners(v) {
		fixed := slices.DeleteFunc(v.ChangedSecurityConfigs(next, l), func(name string) bool {
			return slices.Contains(perListenerOnlyConfigs, name) || name == sslClientAuth.Name()
		})
		servesClients := len(brokerListeners) == 1 && brokerListeners[0].Name == l.Name
		for _, k := range []Key[int32]{MaxConnections, MaxConnectionCreationRate} {
			old, wasSet := v.ListenerLimit(l.Name, k)
			updated, isSet := next.ListenerLimit(l.Name, k)
			isChanged := updated != old || isSet != wasSet
			if !servesClients && isChanged {
				fixed = append(fixed, k.Name())
			}
		}
		if len(fixed) > 0 {
			return immutableListenerError(l.Name, fixed)
		}
	}
	return nil
}

func immutableListenerError(listener string, names []string) error {
	return &Error{Text: fmt.Sprintf("Configs cannot be updated dynamically for existing listener %s, restart broker or create a new listener for update: [%s]",
		listener, strings.Join(names, ", "))}
}

// checkListenerChange returns an error if next could make this node unreachable.
func (v *Values) checkListenerChange(next *Values) error {
	return firstError(next.validateListeners,
		func() error { return v.checkEndpointsUnchanged(next) },
		func() error { return v.checkInterNodeListeners(next) })
}

// checkListenersStayOpen rejects, as Kafka does, changes that would require closing the connections
// of a listener that remains at its address.
func (v *Values) checkListenersStayOpen(next *Values) error {
	current, err := BoundListeners(v)
	if err != nil {
		return err
	}
	updated, err := BoundListeners(next)
	if err != nil {
		return err
	}
	for _, l := range current {
		i := slices.IndexFunc(updated, func(u Listener) bool { return u.Name == l.Name })
		if i < 0 {
			continue
		}
		if updated[i].Protocol != l.Protocol {
			return &Error{Text: "Security protocol cannot be updated for existing listener " + l.Name}
		}
		if names := v.ConfigsRequiringReopen(next, l); len(names) > 0 {
			return immutableListenerError(l.Name, names)
		}
	}
	return nil
}

// ApplyStored returns v with the dynamic configs from the metadata log. They may have been written
// by another implementation, or refer to files that no longer exist, so listener settings that
// fail validation or check keep their values from v. IgnoredDynamic reports them.
func (v *Values) ApplyStored(broker, cluster map[string]string, check func(next *Values) error) *Values {
	stored := v.WithDynamic(broker, cluster)
	differing := differingListenerSettings(v, stored)
	validate := func(next *Values) error {
		if err := v.checkListenerChange(next); err != nil {
			return err
		}
		return check(next)
	}
	for _, level := range []map[string]string{stored.broker, stored.cluster} {
		unsupported := slices.DeleteFunc(stored.classifyAll(BrokerScope, level), func(f Finding) bool {
			return f.Support != Rejected
		})
		stored.ignoredDynamic = append(stored.ignoredDynamic, unsupported...)
	}
	if len(differing) == 0 || validate(stored) == nil {
		return stored
	}
	// Start from the current listener settings and add the stored ones group by group.
	accepted := stored.withDynamicFrom(v, differing)
	ignored := stored.ignoredDynamic
	for _, group := range groupListenerSettings(differing) {
		next := accepted.withDynamicFrom(stored, group)
		err := validate(next)
		if err == nil {
			accepted = next
			continue
		}
		for _, name := range group {
			ignored = append(ignored, Finding{name, Ignored, err.Error()})
		}
	}
	accepted.ignoredDynamic = ignored
	return accepted
}

// groupListenerSettings groups the settings that are valid only together: a listener's keystore and
// truststore, its SASL configs, and the listener definitions, which come last.
func groupListenerSettings(names []string) (groups [][]string) {
	byKey := map[string][]string{}
	for _, name := range names {
		key := name
		switch base := stripListenerPrefix(name); {
		case name == listeners.Name(), name == listenerProtocols.Name():
			key = "~"
		case slices.Contains(perListenerOnlyConfigs, base):
			key = prefixedListener(name) + " stores"
		case strings.HasPrefix(base, "sasl."):
			key = prefixedListener(name) + " sasl"
		}
		byKey[key] = append(byKey[key], name)
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		groups = append(groups, byKey[key])
	}
	return groups
}

// withDynamicFrom returns a copy of v in which the named dynamic configs are as in source.
func (v *Values) withDynamicFrom(source *Values, names []string) *Values {
	return v.WithDynamic(
		withEntriesFrom(v.broker, source.broker, names), withEntriesFrom(v.cluster, source.cluster, names),
	)
}

// withEntriesFrom returns a copy of props in which the named entries are as in source.
func withEntriesFrom(props, source map[string]string, names []string) map[string]string {
	merged := mergeProperties(props)
	for _, name := range names {
		delete(merged, name)
		if value, ok := source[name]; ok {
			merged[name] = value
		}
	}
	return merged
}
