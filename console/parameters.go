package console

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"minikafka/internal/lib/units"
)

// parameters holds the names of query parameters, each followed by a space. Every route declares those that it reads,
// because an ignored parameter would return or change more than the caller has selected.
type parameters string

// The sets of parameters that the route tables use.
const (
	noParameters          parameters = ""
	listParameters        parameters = "filter sort order offset limit "
	subjectListParameters            = listParameters + "id schemaContext deleted details "
	readerParameters      parameters = "from cursor partition limit decode schemaContext " // See newTopicReader.
	pageParameters                   = readerParameters + "bytes "
	filterParameters      parameters = "q key header field since until " // See initFilter.
	// See newRecordQuery.
	queryParameters            = readerParameters + filterParameters + "to uncommitted latest sort "
	guardParameters parameters = "check ask allowDataLoss allowWiderAccess yes topicId " // See guard.go.
	rawParameters   parameters = "key header partition subject "                         // See parseRawRequest.
)

// The parameters whose values have a special form, on any route.
const (
	repeatableParameters parameters = "header field select countBy sum state "
	booleanParameters    parameters = "check ask allowDataLoss allowWiderAccess raw uncommitted latest summary " +
		"internal lastWrite deleted details traffic paths isKey failed "
)

func (p parameters) names() []string { return strings.Fields(string(p)) }

func (p parameters) has(name string) bool { return slices.Contains(p.names(), name) }

// prepare returns an error unless r has only the parameters p. It then brings the names in the path of r and the times
// in its query into the one form that handlers read.
func (p parameters) prepare(r *http.Request) error {
	q, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return httpErrorf(http.StatusBadRequest, "invalid query: %v; write %% as %%25 and ; as %%3B", err)
	}
	for _, name := range slices.Sorted(maps.Keys(q)) {
		if err := p.check(name, q[name]); err != nil {
			return err
		}
	}
	if err := resolveTimes(q, time.Now()); err != nil {
		return err
	}
	r.URL.RawQuery = q.Encode()
	unmarkPathValues(r)
	return nil
}

func (p parameters) check(name string, values []string) error {
	switch {
	case !p.has(name):
		return httpErrorf(http.StatusBadRequest, "unknown query parameter %.40q; this endpoint takes %s",
			name, cmp.Or(strings.Join(p.names(), ", "), "none"))
	case len(values) > 1 && !repeatableParameters.has(name):
		return httpErrorf(http.StatusBadRequest, "the query parameter %s is repeated; it takes one value", name)
	case booleanParameters.has(name) && values[0] != "true" && values[0] != "false":
		return httpErrorf(http.StatusBadRequest, "invalid %s=%.40s: must be true or false", name, values[0])
	}
	return nil
}

// wrap returns a handler that prepares each request for next.
func (p parameters) wrap(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := p.prepare(r); err != nil {
			writeError(w, err)
			return
		}
		next(w, r)
	}
}

// resolveTimes converts the times in q to RFC 3339, so that an age means the same instant wherever it is read.
func resolveTimes(q url.Values, now time.Time) error {
	for _, p := range []struct {
		name    string
		resolve func(name, text string, now time.Time) (string, error)
	}{{"since", resolveTime}, {"until", resolveTime}, {"from", resolvePosition}, {"to", resolvePosition}} {
		if q.Get(p.name) == "" {
			continue
		}
		resolved, err := p.resolve(p.name, q.Get(p.name), now)
		if err != nil {
			return err
		}
		q.Set(p.name, resolved)
	}
	return nil
}

// resolveTime returns a time in RFC 3339. The default zone is UTC, because the caller does not know the broker's.
func resolveTime(name, text string, now time.Time) (string, error) {
	t, err := units.ParseTime(strings.TrimPrefix(text, "@"), now.UTC())
	if err != nil {
		return "", httpErrorf(http.StatusBadRequest, "invalid %s=%.60s: it %v", name, text, err)
	}
	return t.UTC().Format(time.RFC3339Nano), nil
}

// resolvePosition returns a position in the syntax of admin.Cluster.SeekOffsets. A number is an offset, so a Unix
// time needs the prefix @.
func resolvePosition(name, text string, now time.Time) (string, error) {
	_, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	isOffset := err == nil
	isTime := strings.HasPrefix(text, "@") || !isOffset && strings.ContainsAny(text, "0123456789")
	if !isTime {
		return text, nil
	}
	return resolveTime(name, text, now)
}

// unmarkPathValues restores the names that cannot be a segment of a path: "", ".", ".." and "/". Browsers remove dot
// segments even if they are percent-encoded, so such a name has the prefix @. Another name encodes its @ as %40.
func unmarkPathValues(r *http.Request) {
	segments := strings.Split(r.URL.EscapedPath(), "/")
	for i, part := range strings.Split(r.Pattern, "/") {
		wildcard, isWildcard := strings.CutPrefix(strings.TrimSuffix(part, "}"), "{")
		if isWildcard && slices.Contains([]string{"@", "@.", "@..", "@%2F"}, segments[i]) {
			r.SetPathValue(wildcard, strings.Replace(segments[i][1:], "%2F", "/", 1))
		}
	}
}
