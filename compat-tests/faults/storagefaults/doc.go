// Package storagefaults runs the storage fault matrix (docs/operations/fault-model.md) against node
// processes. Its test has the build tag storagefaults.
package storagefaults
