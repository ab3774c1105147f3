package kafkatools

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
)

// keptSettings decide which records a broker takes, from whom, and how long it keeps them. They are each broker's own: no replica brings them along.
func keptSettings() []string {
	return []string{
		"authorizer.class.name", "log.cleaner.delete.retention.ms", "log.cleaner.enable", "log.cleaner.max.compaction.lag.ms",
		"log.cleaner.min.compaction.lag.ms", "log.cleanup.policy", "log.flush.interval.messages", "log.flush.interval.ms",
		"log.message.timestamp.after.max.ms", "log.message.timestamp.before.max.ms", "log.message.timestamp.type", "log.retention.bytes",
		"log.retention.hours", "log.retention.minutes", "log.retention.ms", "message.max.bytes", "min.insync.replicas", "offset.metadata.max.bytes",
		"offsets.retention.minutes", "producer.id.expiration.ms", "transaction.max.timeout.ms", "transactional.id.expiration.ms",
	}
}

// noDoubts refuses successors that would take unsigned tokens. No flag goes around it: one that is given for a retention must not open a listener.
func (a *admin) noDoubts(to map[int32]int32) error {
	var doubts []string
	for _, id := range slices.Compact(slices.Sorted(maps.Values(to))) {
		s, err := a.settingsOf(id)
		if err != nil {
			return fmt.Errorf("broker %d does not say how clients get in: %w", id, err)
		}
		doubts = append(doubts, s.doubts()...)
	}
	return refuseDoubts(doubts)
}

// sameSettings refuses successors that would treat records or clients otherwise: with the default retention they delete all that is older than a week.
func (a *admin) sameSettings(to map[int32]int32) error {
	var differences []string
	for _, old := range slices.Sorted(maps.Keys(to)) {
		var both [2]brokerSettings
		for i, id := range []int32{old, to[old]} {
			var err error
			if both[i], err = a.settingsOf(id); err != nil {
				return fmt.Errorf("the settings of broker %d cannot be compared (--other-settings goes on without): %w", id, err)
			}
		}
		differences = append(differences, both[0].differences(both[1])...)
	}
	if len(differences) > 0 {
		return fmt.Errorf("the new brokers would keep other records than the old ones, or let in other clients:\n  %s\ngive them the same settings, or say --other-settings",
			strings.Join(differences, "\n  "))
	}
	return nil
}

// brokerSettings are what a broker tells of its configuration: no passwords, and none of its authorizer's settings.
type brokerSettings struct {
	id     int32
	values map[string]string
}

func (a *admin) settingsOf(id int32) (brokerSettings, error) {
	s := brokerSettings{id, map[string]string{}}
	resources, err := a.configsOf(kmsg.ConfigResourceTypeBroker, nil, strconv.Itoa(int(id)))
	if err != nil {
		return s, err
	}
	for _, c := range resources[0].Configs {
		if c.Value != nil {
			s.values[c.Name] = *c.Value
		}
	}
	return s, nil
}

// controllers are the addresses at which a broker looks for them.
func (s brokerSettings) controllers() (addresses []string) {
	for server := range strings.SplitSeq(cmp.Or(s.values["controller.quorum.bootstrap.servers"], s.values["controller.quorum.voters"]), ",") {
		if server = strings.TrimSpace(server[strings.IndexByte(server, '@')+1:]); server != "" {
			addresses = append(addresses, server)
		}
	}
	return addresses
}

// differences says in what a successor differs, one line for each. It may have more listeners.
func (s brokerSettings) differences(next brokerSettings) (lines []string) {
	for _, name := range keptSettings() {
		if was, is := s.values[name], next.values[name]; was != is {
			lines = append(lines, fmt.Sprintf("broker %d has %s=%s, broker %d has %s", s.id, name, was, next.id, cmp.Or(is, "none")))
		}
	}
	were, are := s.listeners(), next.listeners()
	for _, name := range slices.Sorted(maps.Keys(were)) {
		if was, is := were[name].text, are[name].text; was != is {
			lines = append(lines, fmt.Sprintf("broker %d has the listener %s with %s, broker %d has %s", s.id, name, was, next.id, cmp.Or(is, "none of that name")))
		}
	}
	return lines
}

// way is how clients get in at a listener.
type way struct {
	text       string   // all that counts, to compare and to show
	mechanisms []string // none without SASL
	tokenClass string   // what checks the tokens of OAUTHBEARER
}

func (w way) has(mechanism string) bool { return slices.Contains(w.mechanisms, mechanism) }

// listeners says by their names how clients get in. A client is told only of brokers that have a listener with the name of the one that it called.
func (s brokerSettings) listeners() map[string]way {
	protocols := s.protocols()
	ways := map[string]way{}
	for _, listener := range sortedUpper(cmp.Or(s.values["advertised.listeners"], s.values["listeners"])) {
		if name, _, _ := strings.Cut(listener, "://"); !slices.Contains(s.upper("controller.listener.names"), name) {
			w := s.wayIn(name, protocols[name])
			if class := s.ofListener(name, principalBuilder); !slices.Contains(ourSettings()[principalBuilder], class) {
				w.text += ", " + class
			}
			ways[name] = w
		}
	}
	return ways
}

// protocols are those of the listeners, by their names.
func (s brokerSettings) protocols() map[string]string {
	protocols := map[string]string{}
	for _, pair := range s.upper("listener.security.protocol.map") {
		name, protocol, _ := strings.Cut(pair, ":")
		protocols[strings.TrimSpace(name)] = strings.TrimSpace(protocol)
	}
	return protocols
}

// wayIn is a listener's protocol, and the settings that say who a client is there.
func (s brokerSettings) wayIn(listener, protocol string) way {
	value := func(name string) string { return s.ofListener(listener, name) }
	switch protocol {
	case "SSL":
		return way{text: fmt.Sprintf("SSL, ssl.client.auth=%s, ssl.principal.mapping.rules=%s", strings.ToLower(value("ssl.client.auth")), value("ssl.principal.mapping.rules"))}
	case "SASL_SSL": // which heeds only its own ssl.client.auth (KIP-684)
		protocol += ", ssl.client.auth=" + strings.ToLower(cmp.Or(s.values[listenerPrefix+strings.ToLower(listener)+".ssl.client.auth"], "none"))
	case "SASL_PLAINTEXT":
	default:
		return way{text: protocol}
	}
	w := way{mechanisms: sortedUpper(value("sasl.enabled.mechanisms"))}
	w.text = protocol + ", sasl.enabled.mechanisms=" + strings.Join(w.mechanisms, ",")
	if !w.has("OAUTHBEARER") {
		return w
	}
	w.tokenClass = value("oauthbearer.sasl.server.callback.handler.class")
	w.text += ", " + cmp.Or(w.tokenClass, "no class for tokens")
	for _, name := range []string{"sasl.oauthbearer.jwks.endpoint.url", "sasl.oauthbearer.expected.issuer", "sasl.oauthbearer.expected.audience", "sasl.oauthbearer.sub.claim.name"} {
		w.text += ", " + name + "=" + cmp.Or(value("oauthbearer."+name), value(name))
	}
	return w
}

// doubts are listeners whose settings mean something else to each program. Without a class Mini Kafka checks the signatures of tokens where it
// has an address of keys, and Apache Kafka takes unsigned ones. All that are bound count: those of controllers, and those that are not advertised.
func (s brokerSettings) doubts() []string { return s.doubtsAbout(fmt.Sprint("broker ", s.id)) }

func (s brokerSettings) doubtsAbout(who string) (lines []string) {
	protocols := s.protocols()
	for _, listener := range s.upper("listeners") {
		name, _, _ := strings.Cut(listener, "://")
		if w := s.wayIn(name, protocols[name]); w.has("OAUTHBEARER") && w.tokenClass == "" {
			lines = append(lines, fmt.Sprintf("%s has OAUTHBEARER without %s%s.oauthbearer.sasl.server.callback.handler.class: name it, or "+
				"Apache Kafka takes unsigned tokens there, by which everybody is whom he likes", who, listenerPrefix, strings.ToLower(name)))
		}
	}
	return lines
}

// MigrateDoubts refuses the settings of a node that does not run yet, read from file, if they would let in more with Apache Kafka than with Mini Kafka.
func MigrateDoubts(file string, values *config.Values) error {
	s := brokerSettings{values: map[string]string{}}
	for _, e := range values.DescribeBroker() {
		if e.Value != nil {
			s.values[e.Name] = *e.Value
		}
	}
	return refuseDoubts(s.doubtsAbout(file))
}

func refuseDoubts(lines []string) error {
	if len(lines) == 0 {
		return nil
	}
	return errors.New(strings.Join(lines, "\n"))
}

const listenerPrefix, principalBuilder = "listener.name.", "principal.builder.class"

func (s brokerSettings) ofListener(listener, name string) string {
	return cmp.Or(s.values[listenerPrefix+strings.ToLower(listener)+"."+name], s.values[name])
}

// unserved says for which of these settings there is nothing here, one line for each.
func (s brokerSettings) unserved() (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(s.values)) {
		for setting, allowed := range ourSettings() { // it may be a listener's, or one mechanism's of a listener
			if (name == setting || strings.HasPrefix(name, listenerPrefix) && strings.HasSuffix(name, "."+setting)) && !slices.Contains(allowed, s.values[name]) {
				lines = append(lines, name+"="+s.values[name])
			}
		}
	}
	ways := s.listeners()
	for _, name := range slices.Sorted(maps.Keys(ways)) {
		if ways[name].has("GSSAPI") {
			lines = append(lines, "Kerberos (GSSAPI) on the listener "+name)
		}
	}
	for _, name := range s.upper("controller.listener.names") {
		if strings.HasPrefix(s.protocols()[name], "SASL") && s.values["sasl.mechanism.controller.protocol"] == "GSSAPI" {
			lines = append(lines, "Kerberos (GSSAPI) on the listener "+name)
		}
	}
	return lines
}

func (s brokerSettings) upper(name string) []string { return sortedUpper(s.values[name]) }

// sortedUpper are the items of a list in which neither order nor case count.
func sortedUpper(list string) (items []string) {
	for item := range strings.SplitSeq(strings.ToUpper(list), ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	slices.Sort(items)
	return items
}
