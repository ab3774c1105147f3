package console

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin/connect"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/limit"
)

// This file serves Kafka Connect. A worker has no ACLs, and all callers share the console's credentials for it. So the
// caller's ACLs on the Kafka cluster decide who may use them.

const noConnectReason = "The console has no Kafka Connect URL. Start minikafka console with --connect-url URL, " +
	"or the broker with --override minikafka.http.console.connect.url=URL."

// limiterFor keeps the requests that wait for a slow worker from delaying the rest of the console.
func (c *Console) limiterFor(r *http.Request) *limit.Keyed {
	if strings.Contains(r.Pattern, " /api/v1/connectors") {
		return c.connectLimiter
	}
	return c.requestLimiter
}

// authorizeConnect returns an error unless the caller may perform op on the Kafka cluster. isAdmin is true if the
// caller may also alter the cluster, and thus its ACLs.
func (c *Console) authorizeConnect(
	ctx context.Context, client *clusterClient, op kmsg.ACLOperation,
) (isAdmin bool, _ error) {
	if c.opts.Connect == nil {
		return false, &httpError{http.StatusNotFound, noConnectReason}
	}
	if !c.opts.HasAuthorizer {
		return true, nil
	}
	resp, err := kclient.DescribeCluster(ctx, client.raw)
	if err != nil {
		return false, httpErrorf(http.StatusServiceUnavailable, "failed to check the ACLs for Kafka Connect: %v", err)
	}
	if resp.ClusterAuthorizedOperations&(1<<op) == 0 { // Without Describe, a broker reports no operation.
		return false, httpErrorf(http.StatusForbidden,
			"not authorized for Kafka Connect: the principal needs DESCRIBE and %s on the cluster", op)
	}
	return resp.ClusterAuthorizedOperations&(1<<kmsg.ACLOperationAlter) != 0, nil
}

// hideUnreadableErrors removes the errors of the connectors whose topics the caller may not read, or whose topics are
// unknown. An exception can quote the record that has caused it.
func (c *clusterClient) hideUnreadableErrors(ctx context.Context, connectors ...*connect.Connector) {
	if !slices.ContainsFunc(connectors, (*connect.Connector).HasFailure) {
		return
	}
	metadata, _ := kadm.NewClient(c.raw).Metadata(kadm.WithAuthorizedOps(ctx)) // On error, no topic is readable.
	isUnreadable := func(topic string) bool {
		return !slices.Contains(metadata.Topics[topic].AuthorizedOperations, kmsg.ACLOperationRead)
	}
	for _, connector := range connectors {
		if len(connector.Topics) > 0 && !slices.ContainsFunc(connector.Topics, isUnreadable) {
			continue
		}
		connector.EachStatus(func(s *connect.Status) {
			if s.Trace != "" {
				s.Trace = ""
				s.Error = "To see the error, you need Read on the connector's topics, or Alter on the cluster."
			}
		})
	}
}

type connectorsResponse struct {
	listResponse[*connect.Connector]
	// DisabledReason is set if the console has no Kafka Connect URL.
	DisabledReason string `json:"disabledReason,omitempty"`
}

// handleListConnectors lists the connectors without their configs and stack traces. The query parameters are filter (a
// name substring), failed, group (that of a sink), sort and order.
func (c *Console) handleListConnectors(ctx context.Context, client *clusterClient, r *http.Request) (any, error) {
	if c.opts.Connect == nil {
		return connectorsResponse{Items: []*connect.Connector{}, DisabledReason: noConnectReason}, nil
	}
	isAdmin, err := c.authorizeConnect(ctx, client, kmsg.ACLOperationDescribeConfigs)
	if err != nil {
		return nil, err
	}
	all, err := c.opts.Connect.Connectors(ctx)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(connector *connect.Connector) bool {
		isOtherGroup := r.URL.Query().Has("group") && connector.Group != r.URL.Query().Get("group")
		return isOtherGroup || isSet(r, "failed") && !connector.HasFailure()
	})
	name := func(connector *connect.Connector) string { return connector.Name }
	list, err := filterAndPaginate(r, all, name, ascendingBy("name", name),
		ascendingBy("state", func(connector *connect.Connector) string {
			if connector.HasFailure() {
				return connect.Failed
			}
			return connector.State
		}))
	if err != nil {
		return nil, err
	}
	c.opts.Connect.FillTopics(ctx, list.Items...)
	if !isAdmin {
		client.hideUnreadableErrors(ctx, list.Items...)
	}
	for _, connector := range list.Items {
		connector.Config = nil
		connector.EachStatus(func(s *connect.Status) { s.Trace = "" })
	}
	return connectorsResponse{listResponse: list}, nil
}

func (c *Console) handleDescribeConnector(ctx context.Context, client *clusterClient, r *http.Request) (any, error) {
	isAdmin, err := c.authorizeConnect(ctx, client, kmsg.ACLOperationDescribeConfigs)
	if err != nil {
		return nil, err
	}
	connector, err := c.opts.Connect.Connector(ctx, r.PathValue("connector"))
	if err != nil {
		return nil, err
	}
	c.opts.Connect.FillTopics(ctx, connector)
	if !isAdmin {
		client.hideUnreadableErrors(ctx, connector)
	}
	return connector, nil
}

// changeConnector decodes the request's body into body, and then calls change with the request's connector.
func (c *Console) changeConnector(
	ctx context.Context, client *clusterClient, r *http.Request, body any,
	change func(context.Context, *connect.Connector) error,
) (any, error) {
	if _, err := c.authorizeConnect(ctx, client, kmsg.ACLOperationAlter); err != nil {
		return nil, err
	}
	if err := decodeJSONBody(r, body); err != nil {
		return nil, err
	}
	connector, err := c.opts.Connect.Connector(ctx, r.PathValue("connector"))
	if err != nil {
		return nil, err
	}
	return resourceNameResponse{connector.Name}, serviceWriteError(change(ctx, connector))
}

func (c *Console) handlePauseConnector(ctx context.Context, client *clusterClient, r *http.Request) (any, error) {
	return c.changeConnector(ctx, client, r, new(struct{}), c.opts.Connect.Pause)
}

func (c *Console) handleResumeConnector(ctx context.Context, client *clusterClient, r *http.Request) (any, error) {
	return c.changeConnector(ctx, client, r, new(struct{}), c.opts.Connect.Resume)
}

// handleRestartConnector restarts the task in the body or, without one, the connector and its failed tasks.
func (c *Console) handleRestartConnector(ctx context.Context, client *clusterClient, r *http.Request) (any, error) {
	var req struct {
		Task *int `json:"task"`
	}
	return c.changeConnector(ctx, client, r, &req, func(ctx context.Context, connector *connect.Connector) error {
		if req.Task == nil {
			return c.opts.Connect.Restart(ctx, connector)
		}
		return c.opts.Connect.RestartTask(ctx, connector, *req.Task)
	})
}
