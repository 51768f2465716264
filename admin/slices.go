package admin

import "slices"

// filter returns a new list of the elements to keep. It is never nil, which would be null in JSON.
func filter[S ~[]T, T any](list S, keep func(T) bool) S {
	kept := S{}
	for _, one := range list {
		if keep(one) {
			kept = append(kept, one)
		}
	}
	return kept
}

// findOrAdd returns the first element that matches. If there is none, it appends fresh.
func findOrAdd[T any](list *[]T, fresh T, matches func(T) bool) *T {
	i := slices.IndexFunc(*list, matches)
	if i < 0 {
		i = len(*list)
		*list = append(*list, fresh)
	}
	return &(*list)[i]
}
