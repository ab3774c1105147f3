package wirediff

import "github.com/twmb/franz-go/pkg/kmsg"

// saslDisabledScenario covers SASL requests on a listener without SASL.
func saslDisabledScenario(s *script) {
	s.sendVersions("handshake", 0, 1, func(int16) kmsg.Request {
		req := kmsg.NewPtrSASLHandshakeRequest()
		req.Mechanism = "PLAIN"
		return req
	})
	s.sendVersions("authenticate", 0, 2, func(int16) kmsg.Request {
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.SASLAuthBytes = []byte("\x00alice\x00secret")
		return req
	})
}

func scramUser(name string, mechanism int8, iterations int32) kmsg.AlterUserSCRAMCredentialsRequestUpsertion {
	return kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
		Name:           name,
		Mechanism:      mechanism,
		Iterations:     iterations,
		Salt:           []byte("salt"),
		SaltedPassword: []byte("salted password"),
	}
}

func alterScram(
	deletions []kmsg.AlterUserSCRAMCredentialsRequestDeletion,
	upsertions ...kmsg.AlterUserSCRAMCredentialsRequestUpsertion,
) kmsg.Request {
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	req.Deletions = deletions
	req.Upsertions = upsertions
	return req
}

func describeScram(users ...string) kmsg.Request {
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, u := range users {
		req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: u})
	}
	return req
}

// scramScenario covers the SCRAM credential APIs. It uses one user at a time because Kafka returns
// users in hash order.
func scramScenario(s *script) {
	s.send("describe nobody v0", 0, describeScram())
	s.send("describe an unknown user v0", 0, describeScram("alice"))
	s.send("set v0", 0, alterScram(nil, scramUser("alice", 1, 4096)))
	s.awaitSCRAMMechanismCount(1)
	s.send("describe all v0", 0, describeScram())
	s.send("describe one v0", 0, describeScram("alice"))
	s.send("describe one twice v0", 0, describeScram("alice", "alice"))
	s.send("set for the other mechanism v0", 0, alterScram(nil, scramUser("alice", 2, 16384)))
	s.send("too few iterations v0", 0, alterScram(nil, scramUser("alice", 1, 4095)))
	s.send("too many iterations v0", 0, alterScram(nil, scramUser("alice", 1, 16385)))
	s.send("no name v0", 0, alterScram(nil, scramUser("", 3, 0)))
	s.send("unknown mechanism v0", 0, alterScram(nil, scramUser("alice", 3, 0)))
	s.send("set twice v0", 0, alterScram(nil, scramUser("alice", 1, 4096), scramUser("alice", 2, 4096)))
	deletion := kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: "alice", Mechanism: 1}
	both := []kmsg.AlterUserSCRAMCredentialsRequestDeletion{deletion}
	s.send("set and delete v0", 0, alterScram(both, scramUser("alice", 1, 4096)))
	s.send("delete v0", 0, alterScram(both))
	s.awaitSCRAMMechanismCount(1)
	s.send("delete again v0", 0, alterScram(both))
	s.send("delete of an unknown mechanism v0", 0, alterScram([]kmsg.AlterUserSCRAMCredentialsRequestDeletion{{
		Name:      "alice",
		Mechanism: 0,
	}}))
	s.send("delete without a name v0", 0, alterScram([]kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Mechanism: 1}}))
	s.send("describe what is left v0", 0, describeScram())
	s.send("delete what is left v0", 0, alterScram([]kmsg.AlterUserSCRAMCredentialsRequestDeletion{{
		Name:      "alice",
		Mechanism: 2,
	}}))
}

// awaitSCRAMMechanismCount waits until the broker reports exactly one SCRAM user with n mechanisms.
func (s *script) awaitSCRAMMechanismCount(n int) {
	s.await("the SCRAM credential update", func() bool {
		resp := s.sendUnrecorded(0, describeScram()).(*kmsg.DescribeUserSCRAMCredentialsResponse)
		return len(resp.Results) == 1 && len(resp.Results[0].CredentialInfos) == n
	})
}

// saslProperties returns broker properties that require SASL/PLAIN on the listener named PLAINTEXT.
func saslProperties() []string {
	return []string{
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
		"inter.broker.listener.name=PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		`listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required ` +
			`username="node" password="secret" user_node="secret" user_alice="alice-secret";`,
	}
}

// saslAuthScenario covers successful and failed SASL authentication, each on a new connection.
func saslAuthScenario(s *script) {
	handshake := func(step string, version int16, mechanism string) {
		s.client.close()
		req := kmsg.NewPtrSASLHandshakeRequest()
		req.Mechanism = mechanism
		s.send(step, version, req)
	}
	authenticate := func(step string, version int16, message string) {
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.SASLAuthBytes = []byte(message)
		s.send(step, version, req)
	}
	for v, step := range []string{"authenticate v0", "authenticate v1", "authenticate v2"} {
		handshake("handshake for "+step, 1, "PLAIN")
		authenticate(step, int16(v), "\x00alice\x00alice-secret")
		s.send("a request after "+step, 4, metadata("none"))
	}
	authenticate("authenticate once more", 2, "\x00alice\x00alice-secret")
	again := kmsg.NewPtrSASLHandshakeRequest()
	again.Mechanism = "PLAIN"
	s.send("handshake once more", 1, again)
	s.send("a request after both", 4, metadata("none"))
	for _, invalid := range []struct{ label, message string }{
		{"wrong password", "\x00alice\x00wrong"}, {"unknown user", "\x00mallory\x00wrong"},
		{"no user", "\x00\x00wrong"},
		{"no password", "\x00alice\x00"}, {"two tokens", "alice\x00alice-secret"},
		{"five tokens", "a\x00b\x00c\x00d\x00e"}, {"nothing", ""},
		{"for somebody else", "node\x00alice\x00alice-secret"},
		{"for somebody else with a wrong password", "node\x00alice\x00wrong"},
	} {
		handshake("handshake: "+invalid.label, 1, "PLAIN")
		authenticate(invalid.label, 2, invalid.message)
		s.send("a request after "+invalid.label, 4, metadata("none"))
	}
	handshake("unknown mechanism", 1, "SCRAM-SHA-256")
	handshake("no mechanism", 1, "")
	handshake("old handshake", 0, "PLAIN")
	for _, req := range []kmsg.Request{apiVersionsRequest("wirediff", "1.0"), kmsg.NewPtrListGroupsRequest()} {
		name := kmsg.Key(req.Key()).Name()
		handshake("handshake before "+name, 1, "PLAIN")
		s.send(name+" in the middle", 3, req)
	}
	s.client.close()
	s.send("a request before the login", 4, metadata("none"))
	s.client.close()
	authenticate("authenticate without a handshake", 2, "\x00alice\x00alice-secret")
}
