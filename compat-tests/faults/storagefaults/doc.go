// Package storagefaults runs the storage fault matrix (docs/internals/fault-matrices.md) against node
// processes.
package storagefaults
