// Package storagefaults runs the storage fault matrix (docs/internals/testing.md) against node
// processes.
package storagefaults
