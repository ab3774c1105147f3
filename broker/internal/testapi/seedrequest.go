package testapi

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"math"
	"slices"

	"minikafka/internal/spec/topics"
	"minikafka/records/recordwriter"
)

// SeedRequest holds the records to produce to a topic.
type SeedRequest struct {
	Topic string `json:"topic"`
	// Records has the JSON form of recordwriter.Parser, with every field optional. The partition defaults to the Java
	// client's for the key, and without a key to 0. The timestamp defaults to the host's time, which a real producer
	// would use too.
	Records seedRecords `json:"records"`
	// Transaction is "commit", "abort", or empty for no transaction.
	Transaction string `json:"transaction"`
}

// seedRecords holds pointers, so that its growth does not copy the records.
type seedRecords []*recordwriter.Record

// UnmarshalJSONFrom implements json.UnmarshalerFrom. It stops at the first record above the limit.
func (s *seedRecords) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	token, err := d.ReadToken()
	if err != nil || token.Kind() == 'n' {
		return err
	}
	if token.Kind() != '[' {
		return invalidError("records must be an array")
	}
	var parser recordwriter.Parser
	var spare []recordwriter.Record // One allocation serves many records.
	for d.PeekKind() != ']' {
		if len(*s) == maxRecords {
			return invalidError(fmt.Sprintf("cannot seed more than %d records in one call", maxRecords))
		}
		if len(spare) == 0 {
			const maxSpare = 256
			spare = make([]recordwriter.Record, min(len(*s)+1, maxSpare))
		}
		r := &spare[0]
		spare = spare[1:]
		if err := parser.Parse(d, r); err != nil {
			return invalidError(fmt.Sprintf("record %d: %v", len(*s), err))
		}
		*s = append(*s, r)
	}
	_, err = d.ReadToken()
	return err
}

func (r *SeedRequest) validate() error {
	switch {
	case r.Topic == "":
		return errNoTopic
	case topics.Lookup(r.Topic).KafkaInternal:
		return invalidError(fmt.Sprintf("cannot seed the internal topic %s", r.Topic))
	case !slices.Contains([]string{"", commitTransaction, abortTransaction}, r.Transaction):
		return invalidError(fmt.Sprintf("invalid transaction %q: must be commit or abort", r.Transaction))
	case len(r.Records) == 0 && r.Transaction != "":
		return invalidError("a transaction needs at least one record")
	}
	for i, record := range r.Records {
		if err := validateSeeded(record); err != nil {
			return invalidError(fmt.Sprintf("record %d: %v", i, err))
		}
	}
	return nil
}

func validateSeeded(r *recordwriter.Record) error {
	hasHash := func(f recordwriter.Field) bool { return f.Schema != nil && f.Schema.Hash != "" }
	switch {
	case r.Partition < 0 || r.Partition == math.MaxInt32:
		return fmt.Errorf("invalid partition %d", r.Partition)
	case !r.Timestamp.IsZero() && r.Timestamp.UnixMilli() < 0:
		return errors.New("the timestamp must not precede 1970")
	case r.Transaction != "":
		return fmt.Errorf("its transaction is %.20s, but its copy would be committed", r.Transaction)
	case hasHash(r.Key) || hasHash(r.Value):
		return errors.New(`its schema ID may mean something else in this registry; ` +
			`write {"subject": ..., "json": ...}, or use minikafka produce --json, which checks that`)
	}
	return nil
}
