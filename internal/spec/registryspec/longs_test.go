package registryspec

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestClaimFollowsNameOfTopic(t *testing.T) {
	for topicSubject, want := range map[string]Claim{
		"orders-value":         OwnClaim,
		"orders.DLT-value":     ForeignClaim,
		"orders-retry-0-value": ForeignClaim,
		"dead_letters-value":   ForeignClaim,
		"east.orders-value":    SharedClaim,
		"orders-key":           ForeignClaim,
		"orders-dlq-key":       ForeignClaim,
		"orders-count-value":   ForeignClaim,
		"backorders-value":     ForeignClaim,
		"deadlines-value":      ForeignClaim,
	} {
		assert.Equal(t, want, ClaimOf("orders-value", topicSubject), topicSubject)
	}
	assert.Equal(t, SharedClaim, ClaimOf("com.example.Order", "orders-key"))
}
