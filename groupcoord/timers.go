package groupcoord

// timerKind identifies the type of a group or member timeout.
type timerKind int8

const (
	sessionTimer    timerKind = iota // session timeout of a member or pending member
	joinTimer                        // timeout for JoinGroup requests during a rebalance
	syncTimer                        // timeout for SyncGroup requests during a rebalance
	rebalanceTimer                   // timeout for a consumer group member to revoke partitions
	disconnectTimer                  // timeout for a disconnected member to reconnect
)

// timerKey identifies a deadline by its kind, group ID and member ID.
type timerKey struct {
	kind          timerKind
	group, member string
}
