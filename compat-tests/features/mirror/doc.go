// Package mirror tests cluster mirroring and disaster recovery with real processes, through the
// `minikafka mirror` commands.
//
// The tests need root, because they create network namespaces. Tests named
// *Performance report measurements and fail only if the copy is wrong or idle traffic exceeds its target.
package mirror
