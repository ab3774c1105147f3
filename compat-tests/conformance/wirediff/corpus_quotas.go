package wirediff

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// quotaEntity builds a quota entity from alternating types and names. An empty name selects the
// default entity.
func quotaEntity(pairs ...string) []kmsg.AlterClientQuotasRequestEntryEntity {
	var out []kmsg.AlterClientQuotasRequestEntryEntity
	for i := 0; i < len(pairs); i += 2 {
		e := kmsg.AlterClientQuotasRequestEntryEntity{Type: pairs[i]}
		if pairs[i+1] != "" {
			e.Name = &pairs[i+1]
		}
		out = append(out, e)
	}
	return out
}

func setQuota(key string, value float64) kmsg.AlterClientQuotasRequestEntryOp {
	return kmsg.AlterClientQuotasRequestEntryOp{Key: key, Value: value}
}

func removeQuota(key string) kmsg.AlterClientQuotasRequestEntryOp {
	return kmsg.AlterClientQuotasRequestEntryOp{Key: key, Remove: true}
}

func quotaEntry(
	entity []kmsg.AlterClientQuotasRequestEntryEntity, ops ...kmsg.AlterClientQuotasRequestEntryOp,
) kmsg.AlterClientQuotasRequestEntry {
	return kmsg.AlterClientQuotasRequestEntry{Entity: entity, Ops: ops}
}

func alterQuotas(entries ...kmsg.AlterClientQuotasRequestEntry) *kmsg.AlterClientQuotasRequest {
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.Entries = entries
	return req
}

// describeQuotas builds a DescribeClientQuotas request from alternating entity types and names. An
// empty name matches the default entity and "*" matches any entity.
func describeQuotas(strict bool, pairs ...string) *kmsg.DescribeClientQuotasRequest {
	req := kmsg.NewPtrDescribeClientQuotasRequest()
	req.Strict = strict
	for i := 0; i < len(pairs); i += 2 {
		c := kmsg.DescribeClientQuotasRequestComponent{EntityType: pairs[i]}
		switch pairs[i+1] {
		case "":
			c.MatchType = kmsg.QuotasMatchTypeDefault
		case "*":
			c.MatchType = kmsg.QuotasMatchTypeAny
		default:
			c.Match = &pairs[i+1]
		}
		req.Components = append(req.Components, c)
	}
	return req
}

func quotasScenario(s *script) {
	const produce, consume, request, mutations, connections = "producer_byte_rate", "consumer_byte_rate",
		"request_percentage", "controller_mutation_rate", "connection_creation_rate"
	// These entities do not match the test's own client.
	alice := quotaEntity("user", "alice")
	web := quotaEntity("client-id", "web")
	both := quotaEntity("user", "alice", "client-id", "web")
	s.sendVersions("nothing there", 0, 1, func(int16) kmsg.Request { return describeQuotas(false) })
	s.sendVersions("set", 0, 1, func(int16) kmsg.Request {
		return alterQuotas(
			quotaEntry(alice, setQuota(produce, 1e9), setQuota(consume, 2e9), setQuota(request, 12.5)),
			quotaEntry(web, setQuota(mutations, 0.5)),
		)
	})
	s.send("set more", 1, alterQuotas(
		quotaEntry(both, setQuota(produce, 3e9)),
		quotaEntry(quotaEntity("client-id", "web", "user", ""), setQuota(produce, 4e9)),
		quotaEntry(quotaEntity("user", "", "client-id", ""), setQuota(produce, 5e9)),
		quotaEntry(quotaEntity("user", "alice", "client-id", ""), setQuota(produce, 6e9)),
		quotaEntry(quotaEntity("ip", "10.0.0.1"), setQuota(connections, 7)),
		quotaEntry(quotaEntity("ip", ""), setQuota(connections, 1e6)),
		quotaEntry(quotaEntity("ip", "localhost"), setQuota(connections, 1e6)),
		quotaEntry(quotaEntity("ip", "::1"), setQuota(connections, 1e6))))
	s.sendInvalidQuotas()
	for _, strict := range []bool{true, false} {
		for _, filter := range []string{
			"", "user alice", "user ", "user *", "client-id web", "client-id ", "client-id *",
			"user alice client-id web", "client-id * user *", "user * client-id ",
			"user alice client-id *", "user bob", "ip 10.0.0.1", "ip ", "ip *", "ip * user alice", "client-id * ip *",
			"foo x", "User alice", " x", "user alice user bob", "user alice foo x",
		} {
			var pairs []string
			if filter != "" {
				pairs = strings.Split(filter, " ")
			}
			s.send(fmt.Sprintf("find %q strict %v", filter, strict), 1, describeQuotas(strict, pairs...))
		}
	}
	describeByMatch := func(match kmsg.QuotasMatchType, name *string) *kmsg.DescribeClientQuotasRequest {
		req := kmsg.NewPtrDescribeClientQuotasRequest()
		req.Components = []kmsg.DescribeClientQuotasRequestComponent{{
			EntityType: "user",
			MatchType:  match,
			Match:      name,
		}}
		return req
	}
	s.sendVersions("exact null", 0, 1, func(int16) kmsg.Request { return describeByMatch(0, nil) })
	s.send("exact empty", 1, describeByMatch(0, kmsg.StringPtr("")))
	s.send("default with a name", 1, describeByMatch(1, kmsg.StringPtr("x")))
	s.send("any with a name", 1, describeByMatch(2, kmsg.StringPtr("x")))
	s.send("match type 3", 1, describeByMatch(3, nil))
	s.send("match type -1", 1, describeByMatch(-1, nil))

	validateOnly := alterQuotas(quotaEntry(alice, setQuota(produce, 1)), quotaEntry(web, setQuota("foo", 1)))
	validateOnly.ValidateOnly = true
	s.send("only checked", 1, validateOnly)
	s.send("remove", 1, alterQuotas(
		quotaEntry(alice, removeQuota(produce), removeQuota(mutations)),
		quotaEntry(quotaEntity("user", "nobody"), removeQuota(produce)),
	))
	s.awaitQuotas()
	s.send("after it", 1, describeQuotas(false, "user", "alice"))
	s.send("remove an unknown key", 1, alterQuotas(quotaEntry(alice, removeQuota("foo"))))
	s.send("remove and set", 1, alterQuotas(quotaEntry(alice, removeQuota(consume), setQuota(consume, 9e9))))
	s.send("set and remove", 1, alterQuotas(quotaEntry(alice, setQuota(request, 50), removeQuota(request))))
	s.send("twice in a request", 1, alterQuotas(
		quotaEntry(quotaEntity("user", "z"), setQuota(produce, 1e9)),
		quotaEntry(quotaEntity("user", "z"), setQuota(produce, 2e9)),
	))
	s.send("a type twice", 1, alterQuotas(quotaEntry(quotaEntity("user", "y", "user", "x"), setQuota(produce, 1e9))))
	s.send("no operations", 1, alterQuotas(quotaEntry(alice)))
	s.send("no entries", 1, alterQuotas())
	s.awaitQuotas()
	s.send("what is left", 1, describeQuotas(false))
	all := []string{produce, consume, request, mutations}
	for _, entity := range [][]kmsg.AlterClientQuotasRequestEntryEntity{
		alice, web, both, quotaEntity("user", "", "client-id", "web"), quotaEntity("user", "", "client-id", ""),
		quotaEntity("user", "alice", "client-id", ""), quotaEntity("user", "z"), quotaEntity("user", "x"),
		quotaEntity("user", "y"),
	} {
		var ops []kmsg.AlterClientQuotasRequestEntryOp
		for _, key := range all {
			ops = append(ops, removeQuota(key))
		}
		s.sendUnrecorded(1, alterQuotas(quotaEntry(entity, ops...)))
	}
	for _, ip := range []string{"10.0.0.1", "", "localhost", "::1"} {
		s.sendUnrecorded(1, alterQuotas(quotaEntry(quotaEntity("ip", ip), removeQuota(connections))))
	}
	s.awaitQuotas()
	s.send("nothing left", 1, describeQuotas(false))
}

// sendInvalidQuotas sends each invalid quota entry together with a valid entry.
func (s *script) sendInvalidQuotas() {
	empty := ""
	invalid := map[string]kmsg.AlterClientQuotasRequestEntry{
		"no entity":          quotaEntry(nil, setQuota("producer_byte_rate", 1)),
		"an unknown type":    quotaEntry(quotaEntity("foo", "x"), setQuota("producer_byte_rate", 1)),
		"a type in capitals": quotaEntry(quotaEntity("User", "x"), setQuota("producer_byte_rate", 1)),
		"an ip and a user": quotaEntry(
			quotaEntity("ip", "1.2.3.4", "user", "x"), setQuota("producer_byte_rate", 1),
		),
		"an ip that is none": quotaEntry(quotaEntity("ip", "1.2.3.4.5"), setQuota("connection_creation_rate", 1)),
		"an empty name": quotaEntry([]kmsg.AlterClientQuotasRequestEntryEntity{{
			Type: "user",
			Name: &empty,
		}}, setQuota("producer_byte_rate", 1)),
		"an empty client": quotaEntry([]kmsg.AlterClientQuotasRequestEntryEntity{{
			Type: "client-id",
			Name: &empty,
		}}, setQuota("producer_byte_rate", 1)),
		"an empty ip": quotaEntry(
			[]kmsg.AlterClientQuotasRequestEntryEntity{{Type: "ip", Name: &empty}},
			setQuota("connection_creation_rate", 1),
		),
		"a type without a name": quotaEntry(quotaEntity("", "x"), setQuota("producer_byte_rate", 1)),
		"an unknown key":        quotaEntry(quotaEntity("user", "x"), setQuota("foo", 1)),
		"a key of the other":    quotaEntry(quotaEntity("user", "x"), setQuota("connection_creation_rate", 1)),
		"an ip with a user's":   quotaEntry(quotaEntity("ip", "1.2.3.4"), setQuota("producer_byte_rate", 1)),
		"zero":                  quotaEntry(quotaEntity("user", "x"), setQuota("producer_byte_rate", 0)),
		"less than zero":        quotaEntry(quotaEntity("user", "x"), setQuota("request_percentage", -1)),
		"a fraction":            quotaEntry(quotaEntity("user", "x"), setQuota("producer_byte_rate", 1.5)),
		"a fraction of a rate":  quotaEntry(quotaEntity("ip", "1.2.3.4"), setQuota("connection_creation_rate", 1.5)),
		"nearly a whole":        quotaEntry(quotaEntity("user", "nearly"), setQuota("consumer_byte_rate", 1e9+1e-7)),
		"too large":             quotaEntry(quotaEntity("user", "x"), setQuota("producer_byte_rate", 1e19)),
		"too large for int":     quotaEntry(quotaEntity("ip", "1.2.3.4"), setQuota("connection_creation_rate", 1e10)),
		"not a number":          quotaEntry(quotaEntity("user", "x"), setQuota("producer_byte_rate", math.NaN())),
		"infinite":              quotaEntry(quotaEntity("user", "x"), setQuota("request_percentage", math.Inf(1))),
		"a good and a wrong key": quotaEntry(
			quotaEntity("user", "x"), setQuota("producer_byte_rate", 1e9), setQuota("foo", 1),
		),
		"removed with a number": quotaEntry(quotaEntity("user", "x"), kmsg.AlterClientQuotasRequestEntryOp{
			Key:    "producer_byte_rate",
			Value:  -1,
			Remove: true,
		}),
	}
	names := sortedKeys(invalid)
	for _, name := range names {
		s.send("set for "+name, 1, alterQuotas(
			invalid[name], quotaEntry(quotaEntity("user", "good"), setQuota("producer_byte_rate", 1e9)),
		))
	}
	s.send("set for the first and the last", 0, alterQuotas(invalid[names[0]], invalid[names[len(names)-1]]))
	s.sendUnrecorded(1, alterQuotas(
		quotaEntry(quotaEntity("user", "good"), removeQuota("producer_byte_rate")),
		quotaEntry(quotaEntity("user", "nearly"), removeQuota("consumer_byte_rate")),
	))
	s.awaitQuotas()
}

// entityKey returns the sort key of a quota entity.
func entityKey[E any](entity []E, part func(E) (string, *string)) string {
	var parts []string
	for _, e := range entity {
		kind, name := part(e)
		if name == nil {
			parts = append(parts, kind)
		} else {
			parts = append(parts, kind+"="+*name)
		}
	}
	slices.Sort(parts)
	return strings.Join(parts, ",")
}

// awaitQuotas waits until the broker has applied all earlier quota changes. Apache Kafka responds
// before it applies them.
func (s *script) awaitQuotas() {
	last := quotaEntity("user", "last")
	for i, op := range []kmsg.AlterClientQuotasRequestEntryOp{
		setQuota("producer_byte_rate", 1e9), removeQuota("producer_byte_rate"),
	} {
		s.sendUnrecorded(1, alterQuotas(quotaEntry(last, op)))
		s.await("quotas", func() bool {
			return len(
				s.sendUnrecorded(1, describeQuotas(true, "user", "last")).(*kmsg.DescribeClientQuotasResponse).Entries,
			) == 1-i
		})
	}
}
