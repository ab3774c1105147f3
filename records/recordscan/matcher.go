package recordscan

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/records/recordfilter"
)

// Matcher tests and decodes one record at a time, which is its current record. It decodes the key and the value only
// when they are needed, and at most once. A record without a schema costs no allocation.
//
// The zero value selects all records and decodes none. A Matcher is not safe for concurrent use, and must not be
// copied after its first record.
type Matcher struct {
	Filter *recordfilter.Filter // It may be nil.
	Times  recordfilter.TimeRange
	// Decoder is nil if filters and columns apply to the bytes.
	Decoder *schema.Decoder
	// BytesOption is the user's way to do without the Decoder, such as "--decode=false". Errors suggest it.
	BytesOption string
	// ReadUncommitted is true if records can belong to open and aborted transactions. They are then marked.
	ReadUncommitted bool
	// OnUndecodable, if not nil, receives each record that Match omits because its own bytes cannot be decoded.
	OnUndecodable func(*admin.Record, error)
	// AfterDecode, if not nil, is called after a key or a value has been converted to JSON.
	AfterDecode func()

	current                      admin.FetchedRecord
	isKeyDecoded, isValueDecoded bool
}

// HasFilter reports whether m selects records by their content.
func (m *Matcher) HasFilter() bool { return m.Filter != nil && !m.Filter.IsEmpty() }

// Reset makes r the current record.
func (m *Matcher) Reset(r *kgo.Record) {
	m.isKeyDecoded, m.isValueDecoded = false, false
	m.current.Reset(r, !m.ReadUncommitted)
}

// Test makes r the current record, and reports whether it is in the time range and passes the filter. See
// recordfilter.Filter.Match for unknown.
func (m *Matcher) Test(ctx context.Context, r *kgo.Record) (matches bool, unknown error) {
	m.Reset(r)
	if isInTime := m.Times.Contains(r.Timestamp); !isInTime || m.Filter == nil {
		return isInTime, nil
	}
	return m.Filter.Match(&m.current.Record, func() { m.decodeKey(ctx) }, func() { m.decodeValue(ctx) })
}

// Match is like Test for a caller whose result must be complete. It returns an error if only the registry or a limit
// keeps it from testing r, or one that wraps admin.ErrInvalidArgument if the filter cannot apply to r.
func (m *Matcher) Match(ctx context.Context, r *kgo.Record) (bool, error) {
	switch matches, unknown := m.Test(ctx, r); {
	case unknown == nil:
		return matches, nil
	case schema.MayBeDecodable(unknown):
		return false, fmt.Errorf("failed to filter %s (to filter the raw bytes, add %s): %w",
			m.describeCurrent(), m.BytesOption, unknown)
	case errors.Is(unknown, recordfilter.ErrUnordered):
		return false, admin.Errorf(admin.ErrInvalidArgument, "failed to filter %s: %v", m.describeCurrent(), unknown)
	case m.OnUndecodable != nil:
		m.OnUndecodable(&m.current.Record, unknown)
	}
	return false, nil
}

// Raw returns the current record without its decoded forms. The result is valid until the next record.
func (m *Matcher) Raw() *admin.Record {
	m.forgetKey()
	m.forgetValue()
	return &m.current.Record
}

// Decoded is like Raw, but decodes the key and the value. The record holds the errors.
func (m *Matcher) Decoded(ctx context.Context) *admin.Record {
	m.decodeKey(ctx)
	m.decodeValue(ctx)
	return &m.current.Record
}

// Columns is a recordquery.Tally or a recordquery.Selection.
type Columns interface {
	NeedsKey() bool
	NeedsValue() bool
}

// DecodedFor is like Decoded for the parts that columns need. A row cannot show that a cell is unknown, so it returns
// an error if only the registry or a limit keeps such a part from being decoded.
func (m *Matcher) DecodedFor(ctx context.Context, columns Columns) (*admin.Record, error) {
	if columns.NeedsKey() {
		m.decodeKey(ctx)
	} else {
		m.forgetKey()
	}
	if columns.NeedsValue() {
		m.decodeValue(ctx)
	} else {
		m.forgetValue()
	}
	r := &m.current.Record
	for _, err := range []error{r.DecodedValue.Err, r.DecodedKey.Err} {
		if err != nil && schema.MayBeDecodable(err) {
			return nil, fmt.Errorf("failed to decode %s (to use the raw bytes, add %s): %w",
				m.describeCurrent(), m.BytesOption, err)
		}
	}
	return r, nil
}

func (m *Matcher) decodeKey(ctx context.Context) {
	if m.Decoder != nil && !m.isKeyDecoded {
		m.Decoder.DecodeKey(ctx, &m.current.Record)
		m.isKeyDecoded = true
		m.noteDecoded(&m.current.DecodedKey)
	}
}

func (m *Matcher) decodeValue(ctx context.Context) {
	if m.Decoder != nil && !m.isValueDecoded {
		m.Decoder.DecodeValue(ctx, &m.current.Record)
		m.isValueDecoded = true
		m.noteDecoded(&m.current.DecodedValue)
	}
}

func (m *Matcher) noteDecoded(d *admin.Decoded) {
	if m.AfterDecode != nil && len(d.JSON) > 0 {
		m.AfterDecode()
	}
}

func (m *Matcher) forgetKey() {
	if m.isKeyDecoded {
		m.current.DecodedKey, m.isKeyDecoded = admin.Decoded{}, false
	}
}

func (m *Matcher) forgetValue() {
	if m.isValueDecoded {
		m.current.DecodedValue, m.isValueDecoded = admin.Decoded{}, false
	}
}

// DecodedBytes returns the size of the JSON that m has decoded for the current record.
func (m *Matcher) DecodedBytes() int {
	return len(m.current.DecodedKey.JSON) + len(m.current.DecodedValue.JSON)
}

func (m *Matcher) describeCurrent() string {
	return fmt.Sprintf("%s-%d at offset %d", m.current.Topic, m.current.Partition, m.current.Offset)
}
