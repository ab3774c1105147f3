package connect

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/lib/humanize"
)

// Halted returns the connectors that have a failure, or are paused or stopped, with their topics. It returns within
// ReadTimeout.
func (c *Client) Halted(ctx context.Context) ([]*Connector, error) {
	ctx, cancel := context.WithTimeout(ctx, ReadTimeout)
	defer cancel()
	all, err := c.Connectors(ctx)
	halted := slices.DeleteFunc(all, func(c *Connector) bool {
		return !c.HasFailure() && c.State != Paused && c.State != Stopped
	})
	c.FillTopics(ctx, halted...)
	return halted, err
}

// Concerns reports whether the connector is part of a selection. A group concerns its sink, and the sources that
// write to groupTopics. Membership cannot decide this, because a failed task has left its group.
func (c *Connector) Concerns(s explain.Selector, groupTopics []string) bool {
	isSource := c.Group == ""
	// A source that has written nothing may be the cause of any empty topic.
	mayUseAnyTopic := c.HasUnknownTopics || isSource && len(c.Topics) == 0
	isTopicSelected := s.Topic == "" || c.usesTopic(s.Topic) || mayUseAnyTopic
	isGroupSelected := s.Group == "" || s.Group == c.Group || isSource && slices.ContainsFunc(groupTopics, c.usesTopic)
	// The client IDs of tasks are connector-consumer-NAME-TASK and connector-producer-NAME-TASK.
	isClientSelected := s.Client == "" ||
		strings.HasPrefix(s.Client, "connector-") && strings.Contains(s.Client, "-"+c.Name+"-")
	return isTopicSelected && isGroupSelected && isClientSelected
}

// Findings returns a finding for each distinct error of the connector and its tasks, and a note if it is paused or
// stopped.
func (c *Connector) Findings() (findings []explain.Finding) {
	subject := strings.TrimPrefix(c.Type+" connector ", "unknown ") + humanize.Name(c.Name)
	add := func(problem, cause string) {
		if cause == "" {
			cause = "The worker reports no error."
		}
		findings = append(findings, explain.Finding{
			Rule: "connector-failed", Group: c.Group, Problem: problem, Cause: cause,
			Remedy: "Kafka Connect does not retry. Fix the cause, then restart the connector in the console.",
		})
	}
	if c.State == Failed {
		add("The "+subject+" has failed.", c.Error)
	}
	var causes []string
	tasks := map[string][]int{}
	for _, t := range c.Tasks {
		if t.State != Failed {
			continue
		}
		if tasks[t.Error] == nil {
			causes = append(causes, t.Error)
		}
		tasks[t.Error] = append(tasks[t.Error], t.ID)
	}
	for _, cause := range causes {
		format := "Task %s of the %s has failed."
		if len(tasks[cause]) > 1 {
			format = "Tasks %s of the %s have failed."
		}
		add(fmt.Sprintf(format, humanize.IDs(tasks[cause], ", "), subject), cause)
	}
	if c.State == Paused || c.State == Stopped {
		findings = append(findings, explain.Finding{
			Rule: "connector-paused", Group: c.Group, IsNote: true,
			Problem: fmt.Sprintf("The %s is %s.", subject, strings.ToLower(c.State)),
			Cause:   "That was requested through the REST API of Kafka Connect.",
			Remedy:  "Resume the connector in the console.",
		})
	}
	return findings
}
