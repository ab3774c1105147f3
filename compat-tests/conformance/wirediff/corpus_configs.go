package wirediff

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	resourceTopic  = kmsg.ConfigResourceTypeTopic
	resourceBroker = kmsg.ConfigResourceTypeBroker
)

func describeConfigsScenario(s *script) {
	plain := s.createTopic("plain", 1)
	set := s.createTopic("set", 1, "retention.ms", "12345", "cleanup.policy", "compact", "max.message.bytes", "5000")
	s.sendVersions("all of a topic", 1, 4, func(int16) kmsg.Request {
		return describeConfigs(false, false, topicResource(plain))
	})
	s.sendVersions("synonyms", 1, 4, func(int16) kmsg.Request {
		return describeConfigs(true, false, topicResource(set))
	})
	s.send("documentation v4", 4, describeConfigs(true, true, topicResource(set)))
	s.sendVersions("some keys", 1, 4, func(v int16) kmsg.Request {
		return describeConfigs(
			true, v >= 3, topicResource(set, "retention.ms", "segment.bytes", "no.such.config", "retention.ms"),
		)
	})
	s.sendVersions("no keys", 1, 4, func(int16) kmsg.Request {
		r := topicResource(set)
		r.ConfigNames = []string{}
		return describeConfigs(false, false, r)
	})
	s.sendVersions("unknown and wrong topics", 1, 4, func(int16) kmsg.Request {
		return describeConfigs(
			false, false, topicResource(s.scopedName("none")), topicResource("a b"), topicResource(""),
			topicResource(plain, "retention.ms"),
		)
	})
	s.sendVersions("the same twice", 1, 4, func(int16) kmsg.Request {
		return describeConfigs(false, false, topicResource(plain, "retention.ms"), topicResource(plain, "segment.ms"))
	})
	s.sendVersions("no resources", 1, 4, func(int16) kmsg.Request { return describeConfigs(false, false) })
	for _, kind := range []kmsg.ConfigResourceType{0, 1, 3, 5, 64, -1} {
		s.send(fmt.Sprintf("resource type %d v4", kind), 4, describeConfigs(false, false, configResource(kind, "x")))
	}
	s.send("several kinds v4", 4, describeConfigs(
		false, false, topicResource(plain, "retention.ms"), configResource(resourceBroker, "1", "num.partitions"),
		configResource(77, "x"),
	))
	s.send("group v4", 4, describeConfigs(
		false, false, configResource(kmsg.ConfigResourceTypeGroupConfig, s.scopedName("group")),
	))
	s.send("client metrics v4", 4, describeConfigs(
		false, false, configResource(kmsg.ConfigResourceTypeClientMetrics, s.scopedName("metrics")),
	))
}

func brokerConfigsScenario(s *script) {
	s.sendVersions("some keys", 1, 4, func(v int16) kmsg.Request {
		return describeConfigs(true, v >= 3, configResource(
			resourceBroker, "1", "log.retention.ms", "log.retention.hours", "num.partitions", "message.max.bytes",
			"node.id", "broker.id", "advertised.listeners", "no.such.config",
		))
	})
	s.send("all v4", 4, describeConfigs(true, false, configResource(resourceBroker, "1")))
	s.sendVersions("cluster default", 1, 4, func(int16) kmsg.Request {
		return describeConfigs(true, false, configResource(resourceBroker, ""))
	})
	s.sendVersions("another broker", 1, 4, func(int16) kmsg.Request {
		return describeConfigs(false, false, configResource(resourceBroker, "7"))
	})
	s.send("not a number v4", 4, describeConfigs(false, false, configResource(resourceBroker, "x")))
	s.send("negative v4", 4, describeConfigs(false, false, configResource(resourceBroker, "-1")))
	s.sendVersions("change", 0, 1, func(int16) kmsg.Request {
		return incrementalAlterConfigs(resourceBroker, "1", configOp(opSet, "message.max.bytes", "1100000"))
	})
	s.await("broker config", func() bool {
		r := s.sendUnrecorded(4, describeConfigs(
			false, false, configResource(resourceBroker, "1", "message.max.bytes"),
		)).(*kmsg.DescribeConfigsResponse)
		return len(r.Resources[0].Configs) > 0 && *r.Resources[0].Configs[0].Value == "1100000"
	})
	s.send("changed v4", 4, describeConfigs(true, false, configResource(resourceBroker, "1", "message.max.bytes")))
	t := s.createTopic("t", 1)
	s.send("its effect on a topic v4", 4, describeConfigs(true, false, topicResource(t, "max.message.bytes")))
	s.send("change of read-only v1", 1, incrementalAlterConfigs(resourceBroker, "1", configOp(opSet, "node.id", "2")))
	s.send("change of read-only of the cluster v1", 1,
		incrementalAlterConfigs(resourceBroker, "", configOp(opSet, "log.dirs", "/tmp")))
	s.send("change of unknown v1", 1,
		incrementalAlterConfigs(resourceBroker, "1", configOp(opSet, "no.such.config", "2")))
	s.send("change of wrong value v1", 1,
		incrementalAlterConfigs(resourceBroker, "1", configOp(opSet, "log.retention.ms", "x")))
	s.send("change of another broker v1", 1,
		incrementalAlterConfigs(resourceBroker, "7", configOp(opSet, "message.max.bytes", "5")))
	s.send("change of not a number v1", 1,
		incrementalAlterConfigs(resourceBroker, "x", configOp(opSet, "message.max.bytes", "5")))
	s.sendVersions("back", 0, 1, func(int16) kmsg.Request {
		return incrementalAlterConfigs(resourceBroker, "1", configOp(opDelete, "message.max.bytes", nil))
	})
	s.await("broker config", func() bool {
		r := s.sendUnrecorded(4, describeConfigs(
			false, false, configResource(resourceBroker, "1", "message.max.bytes"),
		)).(*kmsg.DescribeConfigsResponse)
		return *r.Resources[0].Configs[0].Value == "1048588"
	})
}

func incrementalAlterConfigsScenario(s *script) {
	t := s.createTopic("t", 1)
	after := func(step, key, value string) {
		s.awaitConfig(t, key, value)
		s.send(step+", then", 4, describeConfigs(true, false, topicResource(t, key)))
	}
	for v := range int16(2) {
		value := fmt.Sprint(1000 + v)
		s.send(fmt.Sprintf("set v%d", v), v, incrementalAlterConfigs(
			resourceTopic, t, configOp(opSet, "retention.ms", value), configOp(opSet, "segment.ms", value),
		))
		after(fmt.Sprintf("set v%d", v), "retention.ms", value)
		s.send(
			fmt.Sprintf("delete v%d", v),
			v,
			incrementalAlterConfigs(resourceTopic, t, configOp(opDelete, "retention.ms", nil)),
		)
		after(fmt.Sprintf("delete v%d", v), "retention.ms", "604800000")
		s.send(
			fmt.Sprintf("append v%d", v),
			v,
			incrementalAlterConfigs(resourceTopic, t, configOp(opAppend, "cleanup.policy", "compact")),
		)
		after(fmt.Sprintf("append v%d", v), "cleanup.policy", "delete,compact")
		s.send(
			fmt.Sprintf("append what is there v%d", v),
			v,
			incrementalAlterConfigs(resourceTopic, t, configOp(opAppend, "cleanup.policy", "compact")),
		)
		s.send(
			fmt.Sprintf("subtract v%d", v),
			v,
			incrementalAlterConfigs(resourceTopic, t, configOp(opSubtract, "cleanup.policy", "delete")),
		)
		after(fmt.Sprintf("subtract v%d", v), "cleanup.policy", "compact")
		s.send(
			fmt.Sprintf("subtract what is not there v%d", v),
			v,
			incrementalAlterConfigs(resourceTopic, t, configOp(opSubtract, "cleanup.policy", "delete")),
		)
		s.send(
			fmt.Sprintf("reset v%d", v),
			v,
			incrementalAlterConfigs(resourceTopic, t, configOp(opDelete, "cleanup.policy", nil)),
		)
		after(fmt.Sprintf("reset v%d", v), "cleanup.policy", "delete")
	}
	sendCase := func(step string, req *kmsg.IncrementalAlterConfigsRequest) {
		s.sendVersions(step, 0, 1, func(int16) kmsg.Request { return req })
	}
	sendCase("append to a number", incrementalAlterConfigs(resourceTopic, t, configOp(opAppend, "retention.ms", "1")))
	sendCase("subtract from a number",
		incrementalAlterConfigs(resourceTopic, t, configOp(opSubtract, "retention.ms", "1")))
	sendCase("null value", incrementalAlterConfigs(resourceTopic, t, configOp(opSet, "retention.ms", nil)))
	sendCase("null append", incrementalAlterConfigs(resourceTopic, t, configOp(opAppend, "cleanup.policy", nil)))
	sendCase("unknown operation", incrementalAlterConfigs(resourceTopic, t, configOp(9, "retention.ms", "1")))
	sendCase("negative operation", incrementalAlterConfigs(resourceTopic, t, configOp(-1, "retention.ms", "1")))
	sendCase("a key twice", incrementalAlterConfigs(
		resourceTopic, t, configOp(opSet, "retention.ms", "1"), configOp(opSet, "retention.ms", "2"),
	))
	sendCase("a key set and deleted", incrementalAlterConfigs(
		resourceTopic, t, configOp(opSet, "retention.ms", "1"), configOp(opDelete, "retention.ms", nil),
	))
	sendCase("wrong value", incrementalAlterConfigs(resourceTopic, t, configOp(opSet, "retention.ms", "abc")))
	sendCase("unknown key", incrementalAlterConfigs(resourceTopic, t, configOp(opSet, "no.such.config", "1")))
	sendCase("delete of an unknown key",
		incrementalAlterConfigs(resourceTopic, t, configOp(opDelete, "no.such.config", nil)))
	sendCase("delete of what is not set",
		incrementalAlterConfigs(resourceTopic, t, configOp(opDelete, "flush.ms", nil)))
	sendCase("empty key", incrementalAlterConfigs(resourceTopic, t, configOp(opSet, "", "1")))
	sendCase("good and bad key", incrementalAlterConfigs(
		resourceTopic, t, configOp(opSet, "flush.ms", "77"), configOp(opSet, "retention.ms", "abc"),
	))
	sendCase("append of a wrong value",
		incrementalAlterConfigs(resourceTopic, t, configOp(opAppend, "cleanup.policy", "foo")))
	sendCase("unknown topic", incrementalAlterConfigs(
		resourceTopic, s.scopedName("none"), configOp(opSet, "retention.ms", "1"),
	))
	sendCase("wrong topic name", incrementalAlterConfigs(resourceTopic, "a b", configOp(opSet, "retention.ms", "1")))
	sendCase("empty topic name", incrementalAlterConfigs(resourceTopic, "", configOp(opSet, "retention.ms", "1")))
	sendCase("no changes", incrementalAlterConfigs(resourceTopic, t))
	sendCase("unknown resource type", incrementalAlterConfigs(3, "x", configOp(opSet, "retention.ms", "1")))
	sendCase("resource type 99", incrementalAlterConfigs(99, "x", configOp(opSet, "retention.ms", "1")))
	none := incrementalAlterConfigs(resourceTopic, t)
	none.Resources = nil
	sendCase("no resources", none)
	twice := incrementalAlterConfigs(resourceTopic, t, configOp(opSet, "retention.ms", "5"))
	twice.Resources = append(twice.Resources,
		incrementalAlterConfigs(resourceTopic, t, configOp(opSet, "segment.ms", "5")).Resources...)
	sendCase("a resource twice", twice)
	several := incrementalAlterConfigs(resourceTopic, t, configOp(opSet, "file.delete.delay.ms", "55"))
	several.Resources = append(several.Resources,
		incrementalAlterConfigs(resourceTopic, s.scopedName("none"), configOp(opSet, "segment.ms", "5")).Resources...)
	sendCase("good and bad topic", several)
	validateOnly := incrementalAlterConfigs(resourceTopic, t, configOp(opSet, "flush.messages", "5"))
	validateOnly.ValidateOnly = true
	sendCase("validate only", validateOnly)
	validateOnlyInvalid := incrementalAlterConfigs(resourceTopic, t, configOp(opSet, "flush.messages", "x"))
	validateOnlyInvalid.ValidateOnly = true
	sendCase("validate only, wrong", validateOnlyInvalid)
	s.awaitConfig(t, "file.delete.delay.ms", "55")
	s.send("what came of it v4", 4, describeConfigs(false, false, topicResource(t)))
	for i, c := range topicConfigCases {
		s.send(
			fmt.Sprintf("%s=%s v1", c[0], c[1]),
			1,
			incrementalAlterConfigs(resourceTopic, s.topicForConfigCase(i), configOp(opSet, c[0], c[1])),
		)
	}
}

// topicForConfigCase returns the topic for test case i. Every ten cases share a new topic, which
// exercises validation across dependent configs.
func (s *script) topicForConfigCase(i int) string {
	name := fmt.Sprintf("w%d", i/10)
	if i%10 == 0 {
		return s.createTopic(name, 1)
	}
	return s.scopedName(name)
}

func alterConfigsScenario(s *script) {
	t := s.createTopic("t", 1, "retention.ms", "5000", "segment.ms", "6000")
	for v := range int16(3) {
		value := fmt.Sprint(100 + v)
		s.send(fmt.Sprintf("replace v%d", v), v, alterConfigs(resourceTopic, t, "flush.ms", value))
		s.awaitConfig(t, "flush.ms", value)
		s.send(
			fmt.Sprintf("replaced v%d", v),
			4,
			describeConfigs(true, false, topicResource(t, "flush.ms", "retention.ms", "segment.ms")),
		)
	}
	sendCase := func(step string, req *kmsg.AlterConfigsRequest) {
		s.sendVersions(step, 0, 2, func(int16) kmsg.Request { return req })
	}
	sendCase("wrong value", alterConfigs(resourceTopic, t, "retention.ms", "x"))
	sendCase("unknown key", alterConfigs(resourceTopic, t, "no.such.config", "x"))
	null := alterConfigs(resourceTopic, t, "retention.ms", "x")
	null.Resources[0].Configs[0].Value = nil
	sendCase("null value", null)
	sendCase("a key twice", alterConfigs(resourceTopic, t, "retention.ms", "1", "retention.ms", "2"))
	sendCase("unknown topic", alterConfigs(resourceTopic, s.scopedName("none"), "retention.ms", "1"))
	sendCase("wrong topic name", alterConfigs(resourceTopic, "a b", "retention.ms", "1"))
	sendCase("unknown resource type", alterConfigs(3, "x", "retention.ms", "1"))
	sendCase("another broker", alterConfigs(resourceBroker, "7", "message.max.bytes", "1000"))
	twice := alterConfigs(resourceTopic, t, "retention.ms", "1")
	twice.Resources = append(twice.Resources, alterConfigs(resourceTopic, t, "segment.ms", "1").Resources...)
	s.send("a resource twice v2", 2, twice) // Kafka never responds to this request.
	none := alterConfigs(resourceTopic, t)
	none.Resources = nil
	sendCase("no resources", none)
	validateOnly := alterConfigs(resourceTopic, t, "retention.ms", "1")
	validateOnly.ValidateOnly = true
	sendCase("validate only", validateOnly)
	s.send("nothing came of it v4", 4,
		describeConfigs(true, false, topicResource(t, "flush.ms", "retention.ms", "segment.ms")))
	s.send("clear v2", 2, alterConfigs(resourceTopic, t))
	s.awaitConfig(t, "flush.ms", "9223372036854775807")
	s.send("cleared v4", 4, describeConfigs(true, false, topicResource(t, "flush.ms", "retention.ms")))
}
