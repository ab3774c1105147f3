package wirediff

import "github.com/twmb/franz-go/pkg/kmsg"

// electLeaders returns an ElectLeaders request for partitions of topic, or for all partitions if
// topic is empty.
func electLeaders(kind int8, topic string, partitions ...int32) *kmsg.ElectLeadersRequest {
	req := kmsg.NewPtrElectLeadersRequest()
	req.ElectionType = kind
	req.TimeoutMillis = adminTimeoutMs
	if topic != "" {
		req.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: topic, Partitions: partitions}}
	}
	return req
}

func electLeadersScenario(s *script) {
	t := s.createTopic("t", 2)
	s.sendVersions("all partitions", 0, 2, func(int16) kmsg.Request { return electLeaders(0, "") })
	s.sendVersions("all partitions, unclean", 1, 2, func(int16) kmsg.Request { return electLeaders(1, "") })
	s.sendVersions("preferred", 0, 2, func(int16) kmsg.Request { return electLeaders(0, t, 0, 1) })
	s.sendVersions("unclean", 1, 2, func(int16) kmsg.Request { return electLeaders(1, t, 1, 0) })
	s.sendVersions("unknown kind", 1, 2, func(int16) kmsg.Request { return electLeaders(7, t, 0) })
	s.sendVersions("unknown partitions", 0, 2, func(int16) kmsg.Request { return electLeaders(0, t, 9, 0, -1) })
	s.sendVersions("unknown topic", 0, 2, func(int16) kmsg.Request { return electLeaders(0, s.scopedName("none"), 0) })
	s.send("a partition twice v2", 2, electLeaders(0, t, 0, 0))
	s.send("no partitions v2", 2, electLeaders(0, t))
	none := electLeaders(0, "")
	none.Topics = []kmsg.ElectLeadersRequestTopic{}
	s.send("no topics v2", 2, none)
	for _, topic := range []string{"", t} {
		label := "timeoutMs 0"
		if topic == "" {
			label += " for all"
		}
		s.sendVersions(label, 0, 2, func(int16) kmsg.Request {
			req := electLeaders(0, topic, 0, 1)
			req.TimeoutMillis = 0
			return req
		})
	}
}
