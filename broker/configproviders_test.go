package broker_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/broker"
	"minikafka/config"
)

func TestEmbeddedBrokerRejectsPlaceholderPasswords(t *testing.T) {
	props := config.DevDefaults(t.TempDir())
	_, err := broker.New(broker.Options{
		Config: config.New(props),
		Users:  []string{"SCRAM-SHA-256=[name=a,password=${env:PW}]"},
	})
	require.ErrorContains(t, err, "placeholder")
	props["delegation.token.secret.key"] = "${env:PW}"
	_, err = broker.New(broker.Options{Config: config.New(props)})
	require.ErrorContains(t, err, "placeholder")
}
