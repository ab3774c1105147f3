package kafkatools

import (
	"strings"

	"minikafka/config"
)

// Identity returns the principal that a broker assigns to a client with these properties, and the
// password if the client uses SCRAM. The principal is empty if it depends on the broker, as it does
// for a certificate or a delegation token.
func (p Properties) Identity() (principal string, scramPassword config.Password) {
	switch protocol := strings.ToUpper(p["security.protocol"]); {
	case protocol == "SSL":
		return "", ""
	case !strings.HasPrefix(protocol, "SASL_"):
		return "User:ANONYMOUS", ""
	}
	login, _ := p.jaasLogin() // An invalid entry has no username.
	return login.Identity(p["sasl.mechanism"])
}
