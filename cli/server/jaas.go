package server

import (
	"fmt"
	"os"
	"strings"

	"minikafka/config"
	"minikafka/security"
)

// loginModuleMechanisms returns the SASL mechanisms of a Java login module, in the lowercase form
// used in config keys.
func loginModuleMechanisms(module string) []string {
	switch module[strings.LastIndexByte(module, '.')+1:] {
	case "PlainLoginModule":
		return []string{"plain"}
	case "ScramLoginModule":
		return []string{"scram-sha-256", "scram-sha-512"}
	case "OAuthBearerLoginModule":
		return []string{"oauthbearer"}
	}
	return nil
}

// jaasProperties converts the JAAS file named in KAFKA_OPTS
// (-Djava.security.auth.login.config=FILE) to listener.name.{listener}.{mechanism}.sasl.jaas.config
// properties for each SASL listener.
func jaasProperties(options string, v *config.Values) (map[string]string, error) {
	path := security.JAASFileOption(options)
	if path == "" {
		return nil, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("KAFKA_OPTS: java.security.auth.login.config: %w", err)
	}
	sections, err := security.ParseJAASFile(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	brokers, err := config.Listeners(v)
	if err != nil {
		return nil, err
	}
	controllers, err := config.ControllerListeners(v)
	if err != nil {
		return nil, err
	}
	properties := map[string]string{}
	for _, l := range append(brokers, controllers...) {
		if l.Protocol != config.SASLPlaintext && l.Protocol != config.SASLSSL {
			continue
		}
		name := strings.ToLower(l.Name)
		logins, ok := sections[name+".KafkaServer"]
		if !ok {
			logins = sections["KafkaServer"]
		}
		for _, login := range logins {
			for _, mechanism := range loginModuleMechanisms(login.Module) {
				properties["listener.name."+name+"."+mechanism+".sasl.jaas.config"] = login.String()
			}
		}
	}
	return properties, nil
}
