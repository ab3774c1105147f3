package web

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// listResponse is one page of a paginated list.
type listResponse[T any] struct {
	Total int `json:"total"` // Number of items that match the filter, across all pages.
	Items []T `json:"items"`
}

// pageParams holds the offset and limit query parameters of a list request.
type pageParams struct{ offset, limit int }

const (
	defaultPageSize = 50
	maxPageSize     = 500
)

func parsePageParams(q url.Values) (pageParams, error) {
	offset, err := parseIntParam(q, "offset", 0, 0, 1<<31-1)
	if err != nil {
		return pageParams{}, err
	}
	limit, err := parseIntParam(q, "limit", defaultPageSize, 1, maxPageSize)
	return pageParams{int(offset), int(limit)}, err
}

// paginate returns the requested page of items. The result is never nil, so it encodes as a JSON
// array.
func paginate[T any](p pageParams, items []T) []T {
	from := min(p.offset, len(items))
	return append([]T{}, items[from:min(from+p.limit, len(items))]...)
}

// parseIntParam parses an integer query parameter in [minValue, maxValue]. It returns defaultValue
// if the parameter is absent.
func parseIntParam(q url.Values, name string, defaultValue, minValue, maxValue int64) (int64, error) {
	if !q.Has(name) {
		return defaultValue, nil
	}
	n, err := strconv.ParseInt(q.Get(name), 10, 64)
	if err != nil || n < minValue || n > maxValue {
		return 0, httpErrorf(http.StatusBadRequest, "invalid %s=%s: must be an integer from %d to %d", name, q.Get(name), minValue, maxValue)
	}
	return n, nil
}

// filterAndPaginate returns the requested page of the items whose searchText contains the filter
// parameter.
func filterAndPaginate[T any](r *http.Request, items []T, searchText func(T) string) (listResponse[T], error) {
	q := r.URL.Query()
	p, err := parsePageParams(q)
	items = slices.DeleteFunc(items, func(item T) bool { return !strings.Contains(searchText(item), q.Get("filter")) })
	return listResponse[T]{Total: len(items), Items: paginate(p, items)}, err
}
