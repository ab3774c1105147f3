package console

import (
	"context"
	"errors"
	"fmt"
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
	for i, span := range q.ranges {
		if m.Ends != nil {
			q.ranges[i].End = min(span.End, m.Ends[span.Partition])
		}
	}
	release, err := c.readLimiter.acquire(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	redriver := &recordredrive.Redriver{
		Client: c.raw, Ranges: q.ranges, Topic: m.Topic, Repairs: repairs, BatchBytes: queryBytes() / 8,
		DryRun: m.DryRun,
		Source: &recordscan.Source{
			Matcher: q.matcher, Cluster: recordscan.Cluster{Cluster: c.Cluster},
			Topics: kadm.TopicDetails{q.topic.Topic: q.topic}, Limits: c.newReader(q.topic, committedOnly).Limits,
		},
	}
	effects, err := redriver.Plan(ctx)
	ends := map[int32]int64{}
	for _, span := range redriver.Ranges {
		ends[span.Partition] = span.End
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, httpErrorf(http.StatusGatewayTimeout, "failed to check the letters within %v, so none was sent; "+
			"select fewer offsets, or use minikafka redrive, which has no time limit", requestTimeout)
	case admin.IsAuthorizationError(err): // The usual message would omit which topic needs an ACL.
		return nil, httpErrorf(http.StatusForbidden, "%v", err)
	case err != nil || m.DryRun:
		return redriveResponse{redriver.Result, ends}, err
	}
	if err := c.confirm(r, effects); err != nil {
		return nil, err
	}
	if err := redriver.Run(ctx); err != nil { // A repetition is safe, so the outcome is never called unknown.
		if errors.Is(err, context.DeadlineExceeded) {
			err = fmt.Errorf("a request of the console may take only %v", requestTimeout)
		}
		return nil, httpErrorf(http.StatusConflict,
			"sent %s, and then stopped: %v; to send the others, try again or use minikafka redrive",
			humanize.Count(redriver.Sent, "letter"), err)
	}
	return redriveResponse{redriver.Result, ends}, nil
}
