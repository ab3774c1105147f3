// Package security implements authentication (TLS and SASL), ACL authorization and client quotas.
//
// The package performs no network I/O. Package broker owns the connections and package handlers
// processes the requests.
//
// A [SASLServer] runs one authentication exchange, an [Authorizer] evaluates ACLs, and [Quotas]
// computes throttle times.
package security
