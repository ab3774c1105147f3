// Package recordcopy copies the committed records of topics, with their schemas, to another cluster or topic.
//
// A copy has two steps. Plan only reads: it checks the destination and the masks, skips the records that an earlier
// run has copied, and returns the side effects for the user to accept. Run then writes. A Copier keeps no state
// between runs, and prints nothing.
package recordcopy

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/records/recordmask"
	"minikafka/records/recordquery"
	"minikafka/records/recordreader"
	"minikafka/records/recordscan"
	"minikafka/records/recordwriter"
)

// Options says which records are copied, and how.
type Options struct {
	// From and Until are the positions of recordscan.Source.Select.
	From, Until string
	// Count limits the selected records, including those that are present or omitted. Negative means no limit.
	Count int
	// As, unless empty, is the name of the only topic at the destination.
	As string
	// Masks and Keeps are the arguments of recordmask.New. Masks need the Decoder of the source.
	Masks, Keeps []string
	// Limiter is that of recordwriter.Options.
	Limiter recordwriter.Limiter
	// Consent applies to the effects that only Run finds. Any other such effect stops it.
	Consent admin.Consent
	// Storage limits each sort of the keys of a compacted topic.
	Storage  recordquery.Storage
	Observer Observer
}

// Destination is the cluster that receives the copies.
type Destination struct {
	Cluster recordscan.Cluster
	// Registry is not used if the source has no Decoder.
	Registry *schema.Client
	// IsSameRegistry is true if the source uses that registry too.
	IsSameRegistry bool
	// NewWriter returns a writer with the client's settings. It must be idempotent, or a retry could reorder records.
	NewWriter func(ctx context.Context, topic string, options recordwriter.Options) (*recordwriter.Writer, error)
	// HasOwnCodec is true if the user has chosen the writer's compression. Otherwise, that of the source applies.
	HasOwnCodec bool
}

// Observer receives the events of a copy, on the goroutine of Plan or Run.
type Observer interface {
	// OnProgress is called often while records are read. See Copier.Progress.
	OnProgress()
	OnCreateTopic(name string, partitions int)
	OnRegister(*schema.Version)
	// OnEffect receives an effect that Plan has not found, and that Options.Consent accepts.
	OnEffect(admin.Effect)
}

// Result is what a Copier has done so far. It is valid after an error too.
type Result struct {
	Topics []*Topic // They are sorted by name.
	// Selected has the offsets that the options select.
	Selected []recordreader.Range
	// HasChanged is true if a record, a topic or a schema may have been added to the destination.
	HasChanged bool
	// IsIncomplete is true if an open transaction has withheld records that may be committed.
	IsIncomplete bool
	// FirstOmitted is the error of the first record that cannot be masked, or nil.
	FirstOmitted error
}

// DescribeFreshStart returns a clause that says how to make the copy again, without the records of an earlier run.
func (r *Result) DescribeFreshStart() string {
	if len(r.Topics) == 1 {
		return "copy to a new topic with --as"
	}
	return "remove the copies with minikafka topic delete at the destination, and copy to new topics with one command"
}

// Topic is the state, and the result, of the copy of one topic.
type Topic struct {
	Source      string `json:"source"`
	Destination string `json:"destination"`
	Copied      int64  `json:"copied"`
	// Unacknowledged records were sent, and may or may not be stored.
	Unacknowledged int `json:"unacknowledged"`
	AlreadyPresent int `json:"alreadyPresent"`
	Unmaskable     int `json:"unmaskable"`
	// Deleted counts the tombstones for keys whose current record the filters omit.
	Deleted int64 `json:"deleted"`
	recordwriter.Duplicates

	target    *admin.CopyTarget
	isMissing bool                 // The destination lacks the topic.
	selected  []recordreader.Range // All that the options select from.
	ranges    []recordreader.Range // What remains to be copied.
	writer    *recordwriter.Writer // Nil unless records are being written.
	table     *filteredTable       // Nil unless the filters can omit the current record of a key.
	// findEffects reports each kind once.
	hasExpired, hasUnknownSchema bool
}

// IsMissing reports whether the topic has yet to be created at the destination.
func (t *Topic) IsMissing() bool { return t.isMissing }

// Copier is one run of a copy. It is not safe for concurrent use.
type Copier struct {
	Result

	source      *recordscan.Source
	destination Destination
	options     Options
	masker      *recordmask.Masker
	// trialMasker masks what is not copied, because what masker learns must come from the selected records.
	trialMasker *recordmask.Masker
	schemas     *schema.Copier // Nil if the source has no Decoder.
	// heldKeys has the keys that the copies of filtered tables hold. See table.go.
	heldKeys recordquery.LatestPerKey

	remaining   int  // What is left of Options.Count.
	isInspected bool // See checkExposures.
	pass        pass
	// hasEarlierPseudonyms is true if the destination has a copy that an earlier run has masked.
	hasEarlierPseudonyms bool
}

// New returns a Copier, which takes over source. The caller must call Close. The error is that of recordmask.New.
func New(source *recordscan.Source, destination Destination, options Options) (*Copier, error) {
	masker, err := recordmask.New(options.Masks, options.Keeps)
	if err != nil {
		return nil, err
	}
	c := &Copier{source: source, destination: destination, options: options, masker: masker, remaining: options.Count}
	c.trialMasker, _ = recordmask.New(options.Masks, options.Keeps)
	c.heldKeys = c.newKeySorter()
	if from := source.Decoder; from != nil {
		to := from.Clone()
		to.Registry, to.Context, to.Samples = destination.Registry, "", schema.NewSamples(destination.Cluster.Cluster)
		c.schemas = &schema.Copier{
			From: from, To: to, IsSameRegistry: destination.IsSameRegistry,
			OnRegister: func(v *schema.Version) {
				c.HasChanged = true
				options.Observer.OnRegister(v)
			},
		}
	}
	return c, nil
}

// HasMaskedCopies reports whether the destination may have masked records. Another run would choose other pseudonyms.
func (c *Copier) HasMaskedCopies() bool {
	hasWritten := slices.ContainsFunc(c.Topics, func(t *Topic) bool { return t.Copied > 0 || t.Unacknowledged > 0 })
	return c.hasEarlierPseudonyms || hasWritten && !c.masker.IsEmpty()
}

// Close removes the temporary files.
func (c *Copier) Close() { c.heldKeys.Close() }

// Side is one of the two clusters.
type Side string

// The sides of a copy.
const (
	SourceSide      Side = "source"
	DestinationSide Side = "destination"
)

// SideError is a failure that concerns one cluster.
type SideError struct {
	Side Side
	// WrittenTopic is the topic of a recordwriter.Writer that has returned Err, or empty.
	WrittenTopic string
	Err          error
}

func (e *SideError) Error() string { return fmt.Sprintf("%s: %v", e.Side, e.Err) }
func (e *SideError) Unwrap() error { return e.Err }

// blame returns err as a SideError, or nil if it is nil.
func (s Side) blame(err error) error {
	if err == nil {
		return nil
	}
	return &SideError{Side: s, Err: err}
}

// NeedsOtherMasks reports whether err has stopped a copy because the masks are incomplete.
func NeedsOtherMasks(err error) bool {
	_, isExposed := errors.AsType[*recordmask.ExposedError](err)
	return isExposed || errors.Is(err, recordmask.ErrRepeatedOutsideValue) || errors.Is(err, errAmbiguousKey)
}

func describePosition(r *kgo.Record) string {
	return fmt.Sprintf("%s-%d at offset %d", r.Topic, r.Partition, r.Offset)
}
