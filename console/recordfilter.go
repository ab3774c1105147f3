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

// recordFilter selects the records of a search, live tail or export. A record must meet all
// conditions. A recordFilter is not safe for concurrent use.
type recordFilter struct {
	*recordfilter.Filter
	times recordfilter.TimeRange
}

// parseRecordFilter reads the query parameters q, key, header, field, since and until. A timestamp in from or to
// narrows the time range, like one in the --offset or --until of consume.
func parseRecordFilter(q url.Values) (_ *recordFilter, err error) {
	bound := func(name, alias string, narrowest func([]int64) int64) *int64 {
		a, b := recordfilter.ParseBound(q.Get(name)), recordfilter.ParseBound(q.Get(alias))
		if a == nil || b == nil {
			return cmp.Or(a, b)
		}
		return new(narrowest([]int64{*a, *b}))
	}
	f := new(recordFilter)
	f.times = recordfilter.TimeRange{Since: bound("since", "from", slices.Max), Until: bound("until", "to", slices.Min)}
	f.Filter, err = recordfilter.New(
		recordfilter.Conditions{Text: q.Get("q"), Key: q.Get("key"), Headers: q["header"], Fields: q["field"]},
	)
	return f, err
}

func (f *recordFilter) isEmpty() bool {
	return f.IsEmpty() && f.times == recordfilter.TimeRange{}
}

// scannedRecord is the record that a topicReader is visiting. It is reused, so that a search allocates
// nothing for a record without a schema, and a record is decoded at most once.
type scannedRecord struct {
	admin.FetchedRecord
	isDecoded bool
	// isKeyDecoded can be true before isDecoded is.
	isKeyDecoded bool
	gaps         admin.Gaps // The reasons why earlier records could not be searched.
}

func (s *scannedRecord) reset(r *kgo.Record) {
	s.Reset(r, true)
	s.isDecoded, s.isKeyDecoded = false, false
}

func (s *scannedRecord) decodedBytes() int { return len(s.DecodedKey.JSON) + len(s.DecodedValue.JSON) }

// initDecoder reads the query parameters decode and schemaContext.
func (r *topicReader) initDecoder(q url.Values) error {
	switch q.Get("decode") {
	case "false":
		return nil
	case "", "true":
	default:
		return httpErrorf(http.StatusBadRequest, "invalid decode=%s: must be true or false", q.Get("decode"))
	}
	r.showDecoded = true
	r.decoder = &schema.Decoder{Registry: r.registry, Context: q.Get("schemaContext"), MaxBytes: maxDecodedBytes}
	// Records are decoded under scanLock. A slow registry must not block the searches of other callers.
	r.decoder.BeforeLookup = func() func() {
		if r.scanLock == nil {
			return func() {}
		}
		r.scanLock.Unlock()
		return r.scanLock.Lock
	}
	return nil
}

func (r *topicReader) decodeScanned(ctx context.Context) {
	r.decodeScannedKey(ctx)
	if r.decoder != nil && !r.scanned.isDecoded {
		r.decoder.DecodeValue(ctx, &r.scanned.Record)
		r.scanned.isDecoded = true
		r.yieldScanLock(&r.scanned.DecodedValue)
	}
}

func (r *topicReader) decodeScannedKey(ctx context.Context) {
	if r.decoder != nil && !r.scanned.isKeyDecoded {
		r.decoder.DecodeKey(ctx, &r.scanned.Record)
		r.scanned.isKeyDecoded = true
		r.yieldScanLock(&r.scanned.DecodedKey)
	}
}

// yieldScanLock lets other searches run after a field was decoded. A few bytes can expand to maxDecodedBytes, so
// they must not wait for the whole chunk.
func (r *topicReader) yieldScanLock(decoded *admin.Decoded) {
	if r.scanLock != nil && len(decoded.JSON) > 0 {
		r.scanLock.Unlock()
		r.scanLock.Lock()
	}
}

// match reports whether the scanned record passes f. See recordfilter.Filter.Match for unknown.
func (r *topicReader) match(ctx context.Context, f *recordFilter) (matches bool, unknown error) {
	if !f.times.Contains(r.scanned.Timestamp) {
		return false, nil
	}
	return f.Match(&r.scanned.Record, func() { r.decodeScannedKey(ctx) }, func() { r.decodeScanned(ctx) })
}

// matchOrReport is like match, but records a gap for a record that could not be searched.
func (r *topicReader) matchOrReport(ctx context.Context, f *recordFilter) bool {
	matches, unknown := r.match(ctx, f)
	limit := maxDecodeGaps
	if schema.IsLookupFailure(unknown) {
		limit *= 2 // Corrupt records must not hide an outage.
	}
	if unknown == nil || len(r.scanned.gaps) >= limit {
		return matches
	}
	gap := admin.Gap{
		Action: "search some records of", Subject: r.topic.Topic, Cause: unknown.Error(), OmitsEntries: true,
	}
	if !slices.Contains(r.scanned.gaps, gap) {
		r.scanned.gaps = append(r.scanned.gaps, gap)
		r.RecordGaps(gap)
	}
	return matches
}
