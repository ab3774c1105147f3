// Package faults tests nodes under disk, storage and runtime faults. It includes the storage fault matrix and
// the runtime fault matrix.
package faults
