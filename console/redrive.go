package console

import (
	"context"
	"net/http"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordredrive"
	"minikafka/records/recordscan"
)

// redriveParameters select the letters; see newRecordQuery.
const redriveParameters = filterParameters + "partition from to decode schemaContext "

type redriveRequest struct {
	Topic    string   `json:"topic"` // The destination of the letters whose headers name none.
	Set      []string `json:"set"`   // See recordredrive.ParseRepairs.
	Protobuf readBody `json:"protobuf"`
	DryRun   bool     `json:"dryRun"`
	// Ends, unless nil, is that of a dry run. It leaves out the letters that have arrived since.
	Ends map[int32]int64 `json:"ends"`
}

type redriveResponse struct {
	recordredrive.Result
	Ends map[int32]int64 `json:"ends"` // The end of the selected offsets, by partition.
}

// handleRedrive sends dead letters back to the topics that they came from.
func handleRedrive(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var m redriveRequest
	if err := decodeJSONBody(r, &m); err != nil {
		return nil, err
	}
	repairs, err := recordredrive.ParseRepairs(m.Set)
	if err != nil {
		return nil, err
	}
	ctx = context.WithValue(ctx, readBodyKey{}, func() (*readBody, error) { return &m.Protobuf, nil })
	q, err := newRecordQuery(ctx, c, r)
	if err != nil {
		return nil, err
	}
	ends := map[int32]int64{}
	for i, span := range q.ranges {
		if m.Ends != nil {
			q.ranges[i].End = min(span.End, m.Ends[span.Partition])
		}
		ends[span.Partition] = q.ranges[i].End
	}
	release, err := c.readLimiter.acquire(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	redriver := &recordredrive.Redriver{
		Client: c.raw, Ranges: q.ranges, Topic: m.Topic, Repairs: repairs, BatchBytes: queryBytes() / 8,
		Source: &recordscan.Source{
			Matcher: q.matcher, Cluster: recordscan.Cluster{Cluster: c.Cluster},
			Topics: kadm.TopicDetails{q.topic.Topic: q.topic}, Limits: c.newReader(q.topic, committedOnly).Limits,
		},
	}
	effects, err := redriver.Plan(ctx)
	if err != nil || m.DryRun {
		return redriveResponse{redriver.Result, ends}, err
	}
	if err := c.confirm(r, effects); err != nil {
		return nil, err
	}
	if err := redriver.Run(ctx); err != nil { // A repetition is safe, so the outcome is never called unknown.
		return nil, httpErrorf(http.StatusConflict,
			"sent %s, and then stopped: %s; try again, or use minikafka redrive",
			humanize.Count(redriver.Sent, "letter"), admin.ErrorMessage(err))
	}
	return redriveResponse{redriver.Result, ends}, nil
}
