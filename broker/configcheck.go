package broker

import (
	"minikafka/broker/internal/httpserver"
	"minikafka/config"
)

// CheckConfig returns the error that a node's security configuration would cause at startup, such
// as an unreadable keystore. It binds no port and does not access the log directories.
func CheckConfig(v *config.Values) error {
	b, err := New(Options{Config: v})
	if err != nil {
		return err
	}
	if err := b.network.CheckListenerSecurity(); err != nil {
		return err
	}
	if err := httpserver.Check(httpserver.Options{
		Config:  v,
		Secured: b.IsSecured,
		TLS:     b.network.HTTPSConfig,
	}); err != nil {
		return err
	}
	return b.initDialers()
}
