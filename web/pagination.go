package web

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// list is a page of something.
type list[T any] struct {
	Total int `json:"total"` // that match the filter
	Items []T `json:"items"`
}

// page is a part of a list: ?offset=0&limit=50.
type page struct{ offset, limit int }

const (
	defaultPage = 50
	maxPage     = 500
)

func pageOf(q url.Values) (page, error) {
	offset, err := number(q, "offset", 0, 0, 1<<31-1)
	if err != nil {
		return page{}, err
	}
	limit, err := number(q, "limit", defaultPage, 1, maxPage)
	return page{int(offset), int(limit)}, err
}

// cut is the page of a list, never nil: that would be null in JSON.
func cut[T any](p page, all []T) []T {
	from := min(p.offset, len(all))
	return append([]T{}, all[from:min(from+p.limit, len(all))]...)
}

// number is a query's parameter between two bounds.
func number(q url.Values, name string, otherwise, least, most int64) (int64, error) {
	if !q.Has(name) {
		return otherwise, nil
	}
	n, err := strconv.ParseInt(q.Get(name), 10, 64)
	if err != nil || n < least || n > most {
		return 0, problemf(http.StatusBadRequest, "%s=%s: it has to be a number from %d to %d", name, q.Get(name), least, most)
	}
	return n, nil
}

// filtered is the page of those that have ?filter= in their text.
func filtered[T any](r *http.Request, all []T, text func(T) string) (list[T], error) {
	q := r.URL.Query()
	p, err := pageOf(q)
	all = slices.DeleteFunc(all, func(item T) bool { return !strings.Contains(text(item), q.Get("filter")) })
	return list[T]{Total: len(all), Items: cut(p, all)}, err
}
