package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"minikafka/admin"
	"minikafka/admin/connect"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/lib/humanize"
)

const connectFlag = "connect-url"

// addConnectFlag adds --connect-url, which openSession reads.
func addConnectFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().String(connectFlag, "", "URL of a Kafka Connect worker, such as http://localhost:8083")
	return cmd
}

// connectClient returns the client of the Kafka Connect cluster that the session's properties select, or nil.
func (s *session) connectClient() (*connect.Client, error) {
	if s.props[connect.URLProperty] == "" {
		return nil, nil
	}
	client, err := connect.New(s.props)
	if err != nil {
		return nil, usageError("%w", err)
	}
	return client, nil
}

// connectCheck reads the halted connectors in the background, so that a slow worker delays no other output.
type connectCheck struct {
	s        *session
	selector explain.Selector
	// client is nil if there is no Connect URL, or if the settings are invalid.
	client  *connect.Client
	started time.Time
	// pending receives the result of the request in progress. It is nil if that result has been reported.
	pending chan connectResult
	last    connectResult
	// groupTopics holds the topics that the selected group reads.
	groupTopics []string
}

type connectResult struct {
	halted []*connect.Connector
	err    error
}

// startConnectCheck starts to look for the halted connectors that concern a selection. The check reports nothing
// without a Connect URL.
func (s *session) startConnectCheck(selector explain.Selector) (*connectCheck, error) {
	client, err := s.connectClient()
	c := &connectCheck{s: s, selector: selector, client: client}
	if client != nil {
		c.start()
	}
	return c, err
}

func (c *connectCheck) start() {
	c.started = time.Now()
	c.pending = make(chan connectResult, 1)
	go func(ctx context.Context, pending chan<- connectResult) {
		halted, err := c.client.Halted(ctx)
		pending <- connectResult{halted, err}
	}(c.s.ctx, c.pending)
}

// await waits for the result, and warns if it is an error.
func (c *connectCheck) await() {
	previous := c.last
	c.last = <-c.pending
	c.pending = nil
	if c.last.err != nil && previous.err == nil && c.s.ctx.Err() == nil {
		c.s.warnAll([]string{"the state of the connectors is unknown: " + c.last.err.Error()})
	}
}

func (c *connectCheck) findings() (findings []explain.Finding) {
	for _, connector := range c.last.halted {
		if connector.Concerns(c.selector, c.groupTopics) {
			findings = append(findings, connector.Findings()...)
		}
	}
	return findings
}

func (c *connectCheck) setGroupTopics(summary explain.Summary, offsets ...admin.GroupOffset) {
	c.groupTopics = nil
	for _, o := range offsets {
		c.groupTopics = append(c.groupTopics, o.Topic)
	}
	for _, t := range summary.Topics {
		c.groupTopics = append(c.groupTopics, t.Name)
	}
}

// addTo takes the group's topics from summary and offsets. If the output is JSON or YAML, which is printed all at
// once, it waits for the findings and adds them to summary.
func (c *connectCheck) addTo(summary *explain.Summary, offsets ...admin.GroupOffset) {
	c.setGroupTopics(*summary, offsets...)
	if c.pending != nil && c.s.output != "table" {
		c.await()
		summary.Findings = append(summary.Findings, c.findings()...)
	}
}

// print waits for the findings and prints them below the command's output, unless they have been reported. It also
// serves a command that fails, because a sink that fails at its start has no group.
func (c *connectCheck) print() {
	if c.pending == nil || c.s.ctx.Err() != nil {
		return
	}
	_ = c.s.out.Flush() // Write errors are reported by the final flush.
	c.await()
	for _, f := range c.findings() {
		if c.s.output == "table" {
			c.s.printf("\n%s\n", humanize.Lines(f.String()))
		} else {
			c.s.warnAll([]string{f.Problem + " " + f.Cause})
		}
	}
}

// follow prints the findings that are new to filter, and repeats the request from time to time. It does not wait.
func (c *connectCheck) follow(filter *traceFilter, analysis *explain.Analysis) {
	const interval = 3 * time.Second
	if len(c.pending) > 0 {
		c.await()
	}
	if c.client != nil && c.pending == nil && time.Since(c.started) >= interval {
		c.start()
	}
	if c.selector.Group != "" && len(c.last.halted) > 0 {
		c.setGroupTopics(analysis.Summarize(c.selector))
	}
	for _, f := range c.findings() {
		if filter.isNew(f.Problem, f.Cause) {
			c.s.printTraceLine(f)
		}
	}
}
