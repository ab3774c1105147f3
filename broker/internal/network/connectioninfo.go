package network

import (
	"time"

	"minikafka/handlers"
)

// Connection is an open one: who is there, and how much it has asked.
type Connection struct {
	ClientID  string // of the last request that had another one than the request before
	Software  string // the client library, as it calls itself; "": it has not said
	Version   string // of the library
	Remote    string // host:port
	Principal string // "": it has not logged in yet
	Listener  string
	Since     time.Time
	Requests  int64
}

// introduction is what a connection's goroutine lets others know of the client. It is replaced whole.
type introduction struct {
	clientID, principal string
	software            handlers.Software
}

// introduce is called when something of it has changed.
func (c *conn) introduce() {
	i := &introduction{clientID: c.clientID, software: c.software}
	if c.login == nil || c.login.done {
		i.principal = c.principal
	}
	c.known.Store(i)
}

// Connections are those of clients and other brokers to this node's listeners, in no order. Those of controllers are not there.
func (g *ListenerGroup) Connections() []Connection {
	var all []Connection
	for _, l := range g.listeners {
		l.mu.Lock()
		for c := range l.conns {
			i := c.known.Load()
			if i == nil { // it has just come
				i = new(introduction)
			}
			all = append(all, Connection{i.clientID, i.software.Name, i.software.Version, c.remote, i.principal, c.listener, c.since, c.requests.Load()})
		}
		l.mu.Unlock()
	}
	return all
}
