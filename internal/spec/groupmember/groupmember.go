// Package groupmember defines what a group coordinator reports about members beyond Kafka's APIs.
package groupmember

// Disconnected describes a member whose client has closed the connection that carried its last JoinGroup,
// SyncGroup or heartbeat request.
type Disconnected struct {
	MemberID string `json:"memberId"`
	ClientID string `json:"clientId"`
	Host     string `json:"host"`
	// ExpiresInMs is the time until the member's session expires. It is -1 while the session timeout is
	// suspended, because the member's JoinGroup or SyncGroup request waits for other members.
	ExpiresInMs int64 `json:"expiresInMs"`
	// IsExempt is true if minikafka.group.disconnect.timeout.ms never applies to the member.
	IsExempt bool `json:"isExempt"`
	// HasDisconnectTimeout is true if that timeout is running for the member.
	HasDisconnectTimeout bool `json:"hasDisconnectTimeout"`
}
