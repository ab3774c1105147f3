package console

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/records/recordfilter"
)

const (
	// maxDecodedBytes limits the JSON of one decoded key or value. Decoding can need 32 times that much memory.
	maxDecodedBytes = 2 << 20
	// maxDecodeGaps limits the distinct reasons that a stream reports for records that it could not search.
	maxDecodeGaps = 5
)

// initFilter reads the query parameters q, key, header, field, since and until. A timestamp in from or to narrows the
// time range, like one in the --offset or --until of consume.
func (r *topicReader) initFilter(q url.Values) (err error) {
	bound := func(name, alias string, narrowest func([]int64) int64) *int64 {
		a, b := recordfilter.ParseBound(q.Get(name)), recordfilter.ParseBound(q.Get(alias))
		if a == nil || b == nil {
			return cmp.Or(a, b)
		}
		return new(narrowest([]int64{*a, *b}))
	}
	r.matcher.Times = recordfilter.TimeRange{
		Since: bound("since", "from", slices.Max), Until: bound("until", "to", slices.Min),
	}
	r.matcher.Filter, err = recordfilter.New(
		recordfilter.Conditions{Text: q.Get("q"), Key: q.Get("key"), Headers: q["header"], Fields: q["field"]},
	)
	return err
}

// isFiltered reports whether r selects records by their content or time. It then omits markers too.
func (r *topicReader) isFiltered() bool {
	return r.matcher.HasFilter() || r.matcher.Times != recordfilter.TimeRange{}
}

// initDecoder reads the query parameters decode and schemaContext.
func (r *topicReader) initDecoder(q url.Values) error {
	switch q.Get("decode") {
	case "false":
		return nil
	case "", "true":
	default:
		return httpErrorf(http.StatusBadRequest, "invalid decode=%s: must be true or false", q.Get("decode"))
	}
	r.matcher.BytesOption = "decode=false"
	// Records are decoded under scanLock. The searches of other callers must wait neither for a slow
	// registry nor for a whole chunk, in which a few bytes can expand to maxDecodedBytes.
	r.matcher.Decoder = &schema.Decoder{
		Registry: r.registry, Context: q.Get("schemaContext"), MaxBytes: maxDecodedBytes, BeforeLookup: r.pauseScan,
		Samples: schema.NewSamples(r.Cluster),
	}
	r.matcher.AfterDecode = func() { r.pauseScan()() }
	return nil
}

// pauseScan releases scanLock, if r has one, until resume is called.
func (r *topicReader) pauseScan() (resume func()) {
	if r.scanLock == nil {
		return func() {}
	}
	r.scanLock.Unlock()
	return r.scanLock.Lock
}

// matchOrReport makes record the matcher's current one, and reports whether r selects it. It records a gap if the
// record could not be searched.
func (r *topicReader) matchOrReport(ctx context.Context, record *kgo.Record) bool {
	if record.Attrs.IsControl() {
		r.matcher.Reset(record)
		return !r.isFiltered()
	}
	matches, unknown := r.matcher.Test(ctx, record)
	limit := maxDecodeGaps
	if schema.IsLookupFailure(unknown) {
		limit *= 2 // Corrupt records must not hide an outage.
	}
	if unknown == nil || len(r.decodeGaps) >= limit {
		return matches
	}
	gap := admin.Gap{
		Action: "search some records of", Subject: r.topic.Topic, Cause: unknown.Error(), OmitsEntries: true,
	}
	if !slices.Contains(r.decodeGaps, gap) {
		r.decodeGaps = append(r.decodeGaps, gap)
		r.RecordGaps(gap)
	}
	return matches
}
