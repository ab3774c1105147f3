package handlers

import "slices"

// Apache Kafka usually returns a result for every duplicate in a request, which lets a small
// request cause a huge response. Clients look up results by name, so excess duplicates can be
// dropped.

// maxDuplicates is how many duplicate entries of one request each get their own result. Further
// duplicates are omitted from the response.
const maxDuplicates = 10

// limitDuplicates removes duplicate elements after the first maxDuplicates, in place.
func limitDuplicates[T any, K comparable](all []T, key func(T) K) []T {
	seen := make(map[K]bool, len(all))
	repeats := 0
	return slices.DeleteFunc(all, func(v T) bool {
		k := key(v)
		if !seen[k] {
			seen[k] = true
			return false
		}
		repeats++
		return repeats > maxDuplicates
	})
}

func identityKey(name string) string { return name }

// distinct removes duplicates in place, keeping the first occurrence.
func distinct[T comparable](all []T) []T {
	return mergeBy(all, func(v *T) T { return *v }, func(_, _ *T) {})
}

// mergeBy merges elements with equal keys into the first of them, in place.
func mergeBy[T any, K comparable](all []T, key func(*T) K, merge func(into, from *T)) []T {
	if len(all) < 2 {
		return all
	}
	index := make(map[K]int, len(all))
	merged := all[:0]
	for i := range all {
		k := key(&all[i])
		if first, duplicate := index[k]; duplicate {
			merge(&merged[first], &all[i])
			continue
		}
		index[k] = len(merged)
		merged = append(merged, all[i])
	}
	return merged
}
