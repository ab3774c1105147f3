// Package configcenters tests config providers and their reload against real etcd, Consul and Vault
// servers, which the script install downloads.
package configcenters
