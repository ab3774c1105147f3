package properties

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// ReadOnlyProperty restricts a client to the requests that change nothing.
const ReadOnlyProperty = "minikafka.read.only"

// ErrReadOnly is the reason why a client with ReadOnlyProperty does not write.
var ErrReadOnly = errors.New("the connection is read-only, because its profile or properties set " + ReadOnlyProperty)

// IsReadOnly fails closed: any value of ReadOnlyProperty other than false counts.
func (p Properties) IsReadOnly() bool {
	value, ok := p[ReadOnlyProperty]
	return ok && value != "false"
}

// IsReadOnlyClient reports whether client, or the client whose options it has, was created with ReadOnlyProperty.
func IsReadOnlyClient(client *kgo.Client) bool {
	versions, _ := client.OptValue(kgo.MaxVersions).(*kversion.Versions)
	return versions != nil && !versions.HasKey(kmsg.Produce.Int16())
}

// NewDryRunClient is like NewClient for a caller that sets ValidateOnly in every request that has the field.
// ReadOnlyProperty then also permits those requests, and the Heartbeat without a member that checks a group's ACL.
func (p Properties) NewDryRunClient(opts ...kgo.Opt) (*kgo.Client, error) {
	return p.newClient(opts,
		kmsg.CreateTopics, kmsg.CreatePartitions, kmsg.IncrementalAlterConfigs, kmsg.AlterClientQuotas, kmsg.Heartbeat)
}

// newReadOnlyClient returns a client that knows only the APIs that read, and those in also. It cannot send any other
// request, whatever its caller does, and neither can a client that copies its options.
func newReadOnlyClient(opts []kgo.Opt, also []kmsg.Key) (*kgo.Client, error) {
	all, reading := kversion.Stable(), new(kversion.Versions)
	for _, key := range append([]kmsg.Key{
		kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate, kmsg.Metadata, kmsg.FindCoordinator,
		kmsg.Fetch, kmsg.ListOffsets, kmsg.OffsetForLeaderEpoch, kmsg.DescribeTopicPartitions,
		kmsg.ListGroups, kmsg.DescribeGroups, kmsg.ConsumerGroupDescribe, kmsg.ShareGroupDescribe,
		kmsg.StreamsGroupDescribe, kmsg.OffsetFetch, kmsg.DescribeShareGroupOffsets,
		kmsg.ListTransactions, kmsg.DescribeTransactions, kmsg.DescribeProducers,
		kmsg.DescribeCluster, kmsg.DescribeQuorum, kmsg.DescribeLogDirs, kmsg.ListPartitionReassignments,
		kmsg.DescribeConfigs, kmsg.ListConfigResources, kmsg.DescribeClientQuotas,
		kmsg.DescribeACLs, kmsg.DescribeUserSCRAMCredentials, kmsg.DescribeDelegationToken,
	}, also...) {
		if version, ok := all.LookupMaxKeyVersion(key.Int16()); ok {
			reading.SetMaxKeyVersion(key.Int16(), version)
		}
	}
	client, err := kgo.NewClient(append(opts, kgo.MaxVersions(reading))...)
	if err == nil && client.OptValue(kgo.AllowAutoTopicCreation) == true { // Its Metadata requests would write.
		client.Close()
		return nil, ErrReadOnly
	}
	return client, err
}
