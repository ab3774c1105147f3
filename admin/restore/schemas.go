package restore

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/topics"
)

// checkSchemas warns if the source has schemas that the cluster neither receives nor already holds in the same topic.
func (p *Plan) checkSchemas(ctx context.Context) error {
	i := slices.IndexFunc(p.contents.Topics, func(t Topic) bool { return t.Name == topics.Schemas })
	isRestored := func(t *TopicPlan) bool { return t.Name == topics.Schemas && t.Action != Skip }
	if i < 0 || slices.ContainsFunc(p.Topics, isRestored) {
		return nil
	}
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = false
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: new(topics.Schemas)}}
	resp, err := kclient.Send(ctx, p.cluster.client, req)
	if err == nil && len(resp.Topics) == 1 && resp.Topics[0].ErrorCode == 0 &&
		resp.Topics[0].TopicID == p.contents.Topics[i].ID {
		return nil
	}
	p.Warnings = append(p.Warnings, "the source's schemas in topic "+topics.Schemas+" are not restored. Unless this "+
		"cluster's registry has the same IDs, records that use a schema cannot be decoded, or are decoded wrongly; "+
		"restore that topic too, or use minikafka schema import")
	return nil
}
