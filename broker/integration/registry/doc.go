// Package registry tests the schema registry in running brokers.
package registry
