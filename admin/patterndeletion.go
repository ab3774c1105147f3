package admin

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

// deletionChunk is the number of names in one request, so that each completes within its timeout.
const deletionChunk = 100

// CompileNamePattern compiles a regular expression that must match a whole name.
func CompileNamePattern(text string) (*regexp.Regexp, error) {
	if _, err := regexp.Compile(text); err != nil { // A text such as "a)|(b" would escape the anchors.
		return nil, Errorf(ErrInvalidArgument,
			"invalid pattern %s: %v; for any text, write .*", humanize.Name(text), err)
	}
	return regexp.Compile(namePatternStart + text + ")$")
}

const namePatternStart = "^(?:"

// DeletionPlan holds the topics or the groups that patterns select for deletion.
type DeletionPlan struct {
	Names []string `json:"names"` // Sorted.
	// Skipped has a clause for each reason why a name matches but is not selected.
	Skipped []string `json:"skipped"`
	// Effects has a Deletion for each name, even if that loses nothing, so that the guard shows all matches.
	Effects Effects `json:"-"`
}

func (p *DeletionPlan) add(name, message string) {
	p.Names, p.Effects = append(p.Names, name), append(p.Effects, Effect{Deletion, message})
}

func (p *DeletionPlan) skip(names []string, reason string) {
	if len(names) > 0 {
		p.Skipped = append(p.Skipped, "skipped "+ListNames(names, maxListed)+": "+reason)
	}
}

// PatternDeleter deletes topics or groups by patterns from CompileNamePattern. Delete takes the names of
// a plan, so it spares what was created after the user saw that plan.
type PatternDeleter struct {
	Kind string // "topic" or "group".
	Plan func(*Cluster, context.Context, []*regexp.Regexp) (DeletionPlan, error)
	// deleteChunk returns the error of each name. An absent name has no outcome.
	deleteChunk func(*Cluster, context.Context, []string) (map[string]error, error)
	// checkChunk replaces deleteChunk in a dry run. It returns the denial of each name that may not be deleted.
	checkChunk func(*Cluster, context.Context, []string) (map[string]error, error)
}

// TopicDeleter returns the PatternDeleter for topics. It never selects an internal topic. Other systems
// keep their state in topics that start with an underscore, so only a pattern that also does selects those.
func TopicDeleter() PatternDeleter {
	return PatternDeleter{
		"topic", (*Cluster).planTopicDeletion, (*Cluster).deleteTopicChunk, (*Cluster).checkTopicChunk,
	}
}

// GroupDeleter returns the PatternDeleter for groups. It selects no group of a lock, and none with members.
func GroupDeleter() PatternDeleter {
	return PatternDeleter{
		"group", (*Cluster).planGroupDeletion, (*Cluster).deleteGroupChunk, (*Cluster).checkGroupChunk,
	}
}

// Delete calls report with the outcome of each name, in order. It stops at a request that fails as a whole.
// If c.DryRun is set, it only checks the ACLs.
func (d PatternDeleter) Delete(ctx context.Context, c *Cluster, names []string, report func(string, error)) error {
	send, failed := d.deleteChunk, "failed to delete"
	if c.DryRun {
		send, failed = d.checkChunk, "cannot delete"
	}
	for chunk := range slices.Chunk(names, deletionChunk) {
		results, err := kclient.Call(ctx, kclient.DefaultTimeout, func(ctx context.Context) (map[string]error, error) {
			return send(c, ctx, chunk)
		})
		for _, name := range chunk {
			if failure, ok := results[name]; failure != nil {
				report(name, fmt.Errorf("%s %s %s: %w", failed, d.Kind, humanize.Name(name), failure))
			} else if ok {
				report(name, nil)
			}
		}
		if err != nil {
			return fmt.Errorf("%s the remaining %ss: %w", failed, d.Kind, err)
		}
	}
	return nil
}

func (c *Cluster) planTopicDeletion(ctx context.Context, patterns []*regexp.Regexp) (DeletionPlan, error) {
	all, err := c.TopicSummaries(ctx, "", true)
	if err != nil {
		return DeletionPlan{}, err
	}
	slices.SortFunc(all, func(a, b *Topic) int { return strings.Compare(a.Name, b.Name) })
	var selected []*Topic
	var internal, underscored []string
	for _, t := range all {
		matches := func(p *regexp.Regexp) bool { return p.MatchString(t.Name) }
		asksForUnderscore := func(p *regexp.Regexp) bool {
			return strings.HasPrefix(p.String(), namePatternStart+"_") && matches(p)
		}
		switch {
		case !slices.ContainsFunc(patterns, matches):
		case t.Internal || topics.Lookup(t.Name).Name != "": // Another registry may own topics.Schemas.
			internal = append(internal, t.Name)
		case strings.HasPrefix(t.Name, "_") && !slices.ContainsFunc(patterns, asksForUnderscore):
			underscored = append(underscored, t.Name)
		default:
			selected = append(selected, t)
		}
	}
	NewCluster(c.raw).FillRecordCounts(ctx, selected) // The effects say which counts are unknown.
	plan := DeletionPlan{Names: []string{}, Skipped: []string{}}
	for _, t := range selected {
		if loss := TopicDeletionLoss(t.Name, t.ApproxRecordCount); loss != "" {
			plan.add(t.Name, loss)
		} else {
			plan.add(t.Name, "deleting topic "+t.Name+" deletes no records")
		}
	}
	plan.skip(internal, "a pattern never selects an internal topic")
	plan.skip(underscored, "only a pattern that starts with _ selects a topic that does")
	return plan, ctx.Err()
}

func (c *Cluster) planGroupDeletion(ctx context.Context, patterns []*regexp.Regexp) (DeletionPlan, error) {
	all, err := c.GroupSummaries(ctx)
	if err != nil {
		return DeletionPlan{}, err
	}
	all = slices.DeleteFunc(all, func(g Group) bool {
		matches := func(p *regexp.Regexp) bool { return p.MatchString(g.Name) }
		return !IsApplicationGroup(g.Name) || !slices.ContainsFunc(patterns, matches)
	})
	losses := map[string]string{} // It omits the groups with members.
	err = withGroupReadPermit(ctx, func() error {
		c.describeGroups(ctx, all, func(g *GroupDetail) {
			switch used := g.offsetTopics(); {
			case g.MemberCount > 0:
			case g.describeErr != nil:
				losses[g.Name] = "its offsets, which cannot be read"
			case len(used) == 0:
				losses[g.Name] = "no offsets"
			default:
				losses[g.Name] = "its offsets in " + ListNames(used, maxListed)
			}
		})
		return ctx.Err()
	})
	plan := DeletionPlan{Names: []string{}, Skipped: []string{}}
	var active []string
	// Two brokers can list a group while its coordinator moves.
	for _, g := range slices.CompactFunc(all, func(a, b Group) bool { return a.Name == b.Name }) {
		if loss, ok := losses[g.Name]; ok {
			plan.add(g.Name, "deleting group "+humanize.Name(g.Name)+" deletes "+loss)
		} else {
			active = append(active, g.Name)
		}
	}
	plan.skip(active, "a group with members cannot be deleted")
	return plan, err
}

func (c *Cluster) deleteTopicChunk(ctx context.Context, names []string) (map[string]error, error) {
	results, err := c.DeleteTopics(ctx, names...)
	errs := map[string]error{}
	for name, r := range results {
		errs[name] = kclient.WithMessage(r.Err, r.ErrMessage)
	}
	return errs, err
}

func (c *Cluster) deleteGroupChunk(ctx context.Context, names []string) (map[string]error, error) {
	results, err := c.DeleteGroups(ctx, names...)
	errs := map[string]error{}
	for name, r := range results {
		if errs[name] = r.Err; hasErrorCode(r.Err, kerr.NonEmptyGroup) {
			errs[name] = Errorf(ErrRejected, "it has active members")
		}
	}
	return errs, err
}
