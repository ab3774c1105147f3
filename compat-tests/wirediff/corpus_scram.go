package wirediff

import "github.com/twmb/franz-go/pkg/kmsg"

// saslScenario is what a listener without SASL answers to a client that wants to log in.
func saslScenario(s *script) {
	s.each("handshake", 0, 1, func(int16) kmsg.Request {
		req := kmsg.NewPtrSASLHandshakeRequest()
		req.Mechanism = "PLAIN"
		return req
	})
	s.each("authenticate", 0, 2, func(int16) kmsg.Request {
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.SASLAuthBytes = []byte("\x00alice\x00secret")
		return req
	})
}

func scramUser(name string, mechanism int8, iterations int32) kmsg.AlterUserSCRAMCredentialsRequestUpsertion {
	return kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
		Name: name, Mechanism: mechanism, Iterations: iterations, Salt: []byte("salt"), SaltedPassword: []byte("salted password"),
	}
}

func alterScram(deletions []kmsg.AlterUserSCRAMCredentialsRequestDeletion, upsertions ...kmsg.AlterUserSCRAMCredentialsRequestUpsertion) kmsg.Request {
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	req.Deletions, req.Upsertions = deletions, upsertions
	return req
}

func describeScram(users ...string) kmsg.Request {
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, u := range users {
		req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: u})
	}
	return req
}

// scramScenario has requests whose answers are about one user: Kafka orders several by their hashes.
func scramScenario(s *script) {
	s.send("describe nobody v0", 0, describeScram())
	s.send("describe an unknown user v0", 0, describeScram("alice"))
	s.send("set v0", 0, alterScram(nil, scramUser("alice", 1, 4096)))
	s.awaitMechanisms(1)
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
	s.awaitMechanisms(1)
	s.send("delete again v0", 0, alterScram(both))
	s.send("delete of an unknown mechanism v0", 0, alterScram([]kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "alice", Mechanism: 0}}))
	s.send("delete without a name v0", 0, alterScram([]kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Mechanism: 1}}))
	s.send("describe what is left v0", 0, describeScram())
	s.send("delete what is left v0", 0, alterScram([]kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "alice", Mechanism: 2}}))
}

// awaitMechanisms waits until the broker knows of a change that it has answered: there is one user, with so many mechanisms.
func (s *script) awaitMechanisms(n int) {
	s.await("a change of a user", func() bool {
		resp := s.quiet(0, describeScram()).(*kmsg.DescribeUserSCRAMCredentialsResponse)
		return len(resp.Results) == 1 && len(resp.Results[0].CredentialInfos) == n
	})
}

// loginSettings make the clients' listener one where they must log in, whose name stays.
func loginSettings() []string {
	return []string{
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT", "inter.broker.listener.name=PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		`listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required ` +
			`username="node" password="secret" user_node="secret" user_alice="alice-secret";`,
	}
}

// loginScenario logs in, rightly and wrongly, each time on a connection of its own.
func loginScenario(s *script) {
	handshake := func(step string, version int16, mechanism string) {
		s.wire.close()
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
	for _, wrong := range []struct{ what, message string }{
		{"wrong password", "\x00alice\x00wrong"}, {"unknown user", "\x00mallory\x00wrong"}, {"no user", "\x00\x00wrong"},
		{"no password", "\x00alice\x00"}, {"two tokens", "alice\x00alice-secret"}, {"five tokens", "a\x00b\x00c\x00d\x00e"}, {"nothing", ""},
		{"for somebody else", "node\x00alice\x00alice-secret"}, {"for somebody else with a wrong password", "node\x00alice\x00wrong"},
	} {
		handshake("handshake: "+wrong.what, 1, "PLAIN")
		authenticate(wrong.what, 2, wrong.message)
		s.send("a request after "+wrong.what, 4, metadata("none"))
	}
	handshake("unknown mechanism", 1, "SCRAM-SHA-256")
	handshake("no mechanism", 1, "")
	handshake("old handshake", 0, "PLAIN")
	for _, req := range []kmsg.Request{apiVersionsRequest("wirediff", "1.0"), kmsg.NewPtrListGroupsRequest()} {
		name := kmsg.Key(req.Key()).Name()
		handshake("handshake before "+name, 1, "PLAIN")
		s.send(name+" in the middle", 3, req)
	}
	s.wire.close()
	s.send("a request before the login", 4, metadata("none"))
	s.wire.close()
	authenticate("authenticate without a handshake", 2, "\x00alice\x00alice-secret")
}
