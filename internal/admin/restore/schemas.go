package restore

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/admin"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/topics"
)

// checkSchemas reports a source whose schemas the cluster neither receives nor already holds. That is a conflict if
// the cluster has schemas of its own, with which its registry would decode the restored records.
func (p *Plan) checkSchemas(ctx context.Context) error {
	i := slices.IndexFunc(p.contents.Topics, func(t Topic) bool { return t.Name == topics.Schemas })
	isRestored := func(t *TopicPlan) bool { return t.Name == topics.Schemas && t.Action != Skip }
	if i < 0 || slices.ContainsFunc(p.Topics, isRestored) {
		return nil
	}
	var exists, isSame bool
	err := p.cluster.retry(ctx, func(ctx context.Context) (err error) {
		exists, isSame, err = p.compareSchemas(ctx, &p.contents.Topics[i])
		return err
	})
	if err != nil || isSame {
		return err
	}
	createsRecords := func(t *TopicPlan) bool { return t.SourceName != topics.Schemas && t.Action == Create }
	if exists && !p.opts.AllowSchemaMismatch && slices.ContainsFunc(p.Topics, createsRecords) {
		p.Conflicts = append(p.Conflicts, "the source's schemas in topic "+topics.Schemas+" are not restored, and "+
			"this cluster's registry may have other schemas with the same IDs, which decode the records wrongly; add "+
			"--allow-schema-mismatch if the records use no schemas, or the IDs are the same")
		return nil
	}
	p.Warnings = append(p.Warnings, "the source's schemas in topic "+topics.Schemas+" are not restored. Unless this "+
		"cluster's registry has the same IDs, records that use a schema cannot be decoded, or are decoded wrongly; "+
		"restore that topic too, or use minikafka schema import")
	return nil
}

// compareSchemas reports whether the cluster may have a registry's topic, and whether that is the topic source, or
// was restored or mirrored from it.
func (p *Plan) compareSchemas(ctx context.Context, source *Topic) (exists, isSame bool, err error) {
	own, err := p.cluster.readMetadata(ctx, topics.Schemas)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return false, false, nil
	}
	var spec mirrorspec.Topic
	if err == nil && own.ID != source.ID {
		spec, err = p.cluster.readState(ctx, topics.Schemas, len(own.Leaders))
	}
	if admin.IsAuthorizationError(err) {
		return true, false, nil
	}
	return true, err == nil && (own.ID == source.ID || spec.SourceTopicID == source.ID), err
}
