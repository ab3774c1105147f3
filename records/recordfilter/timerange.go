package recordfilter

import "time"

// TimeRange selects records by timestamp: [Since, Until) in Unix milliseconds. A nil bound is open.
//
// Timestamps can be out of order. A reader may start at the first record that reaches Since, but must test each
// record from there to the end of the partition.
type TimeRange struct{ Since, Until *int64 }

// Contains reports whether a record with the timestamp is in the range.
func (t TimeRange) Contains(timestamp time.Time) bool {
	ms := timestamp.UnixMilli()
	isTooOld := t.Since != nil && ms < *t.Since
	isTooNew := t.Until != nil && ms >= *t.Until
	return !isTooOld && !isTooNew
}

// ParseBound returns a position as a bound of a TimeRange, or nil if it is no RFC 3339 timestamp.
func ParseBound(position string) *int64 {
	t, err := time.Parse(time.RFC3339, position)
	if err != nil {
		return nil
	}
	return new(t.UnixMilli())
}
