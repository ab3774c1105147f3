package network

import (
	"time"

	"minikafka/handlers"
)

// Connection describes an open connection and its client.
type Connection struct {
	ClientID  string // Client ID of the most recent request.
	Software  string // Client library name from ApiVersions; empty if not reported.
	Version   string // Client library version.
	Remote    string // Client address as host:port.
	Principal string // Authenticated principal; empty until authentication completes.
	Listener  string
	Since     time.Time
	Requests  int64
}

// clientInfo is an immutable snapshot of a client's identity that other goroutines may read.
type clientInfo struct {
	clientID, principal string
	software            handlers.ClientSoftware
}

// publishClientInfo stores a new snapshot after the client ID, software or principal has changed.
func (c *conn) publishClientInfo() {
	i := &clientInfo{clientID: c.clientID, software: c.software}
	if c.sasl == nil || c.sasl.authenticated {
		i.principal = c.principal
	}
	c.info.Store(i)
}

// Connections returns the group's open connections, in no particular order.
func (g *ListenerGroup) Connections() []Connection {
	var all []Connection
	for _, l := range g.snapshot() {
		l.mu.Lock()
		for c := range l.conns {
			i := c.info.Load()
			if i == nil { // The connection has not finished its handshake.
				i = new(clientInfo)
			}
			all = append(all, Connection{
				i.clientID, i.software.Name, i.software.Version, c.remote, i.principal, c.listener, c.connectedAt,
				c.requests.Load(),
			})
		}
		l.mu.Unlock()
	}
	return all
}
