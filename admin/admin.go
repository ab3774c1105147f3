// Package admin implements the administrative operations and diagnostics that the command line and
// the web console share. It uses only the Kafka protocol, through franz-go, so it also works with
// Apache Kafka. The JSON encoding of its result types is the public format of the console API and
// of the CLI's --output json.
package admin

import (
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/records/recordreader"
)

// FetchMaxBytes is the usual size limit of one Fetch request. As in Kafka, the first batch is returned in full even if
// it is larger.
const FetchMaxBytes = 1 << 20

// Cluster runs administrative operations with the permissions of one Kafka client. It is safe for
// concurrent use. A caller that shows results must also show Gaps.
type Cluster struct {
	*kadm.Client
	// DryRun makes the methods that say so check a change without making it. Set it before the first use.
	DryRun bool
	// IsConsumer lets a group lookup create __consumer_offsets, as a consumer does. The check that prevents this is
	// denied to an ordinary consumer, which would show in the audit log.
	IsConsumer bool

	raw   *kgo.Client
	force bool // See WithForce.
	gaps  *gapSet
}

// NewCluster returns a Cluster that sends its requests through client. The caller closes client.
func NewCluster(client *kgo.Client) *Cluster {
	return &Cluster{Client: kadm.NewClient(client), raw: client, gaps: &gapSet{gaps: map[Gap]bool{}}}
}

// NewReader returns a reader of the records of topics, which follows their leaders.
func (c *Cluster) NewReader(topics kadm.TopicDetails) *recordreader.Reader {
	return &recordreader.Reader{Client: c.raw, Topics: topics, FindTopic: c.FindTopic}
}
