package interop

import (
	"fmt"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Config resource types whose values must survive a switch between servers.

const (
	groupResource         = kmsg.ConfigResourceTypeGroupConfig
	clientMetricsResource = kmsg.ConfigResourceTypeClientMetrics
)

// alterExtraMetadata sets a client quota, a SCRAM credential, a group config and a client metrics
// config to values derived from round.
func (n *node) alterExtraMetadata(round int) {
	n.t.Helper()
	ctx, cancel := n.timeoutContext()
	defer cancel()
	cl := n.newClient()
	adm := kadm.NewClient(cl)
	user := "alice"
	quotas, err := adm.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "user", Name: &user}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: float64(1000 + round)}},
	}})
	require.NoError(n.t, err)
	require.NoError(n.t, quotas[0].Err)
	scram, err := adm.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{
		User: fmt.Sprint("user", round), Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret",
	}})
	require.NoError(n.t, err)
	require.NoError(n.t, scram.Error())
	n.setConfig(groupResource, "g", "consumer.session.timeout.ms", fmt.Sprint(50000+round))
	n.setConfig(clientMetricsResource, "m", "interval.ms", fmt.Sprint(60000+round))
}

func (n *node) setConfig(kind kmsg.ConfigResourceType, resource, name, value string) {
	n.t.Helper()
	ctx, cancel := n.timeoutContext()
	defer cancel()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType, r.ResourceName = kind, resource
	c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	c.Name, c.Value = name, &value
	r.Configs = append(r.Configs, c)
	req.Resources = append(req.Resources, r)
	resp, err := req.RequestWith(ctx, n.newClient())
	require.NoError(n.t, err)
	require.Zero(n.t, resp.Resources[0].ErrorCode, "%v", resp.Resources[0].ErrorMessage)
	n.waitFor(name+"="+value, func() bool {
		return anyLineContains(n.dynamicConfigs(kind, resource), " "+name+"="+value+" ")
	})
}

func anyLineContains(lines []string, text string) bool {
	return slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, text) })
}

// describeExtraMetadata returns the state set by alterExtraMetadata as sorted lines.
func (n *node) describeExtraMetadata() []string {
	n.t.Helper()
	ctx, cancel := n.timeoutContext()
	defer cancel()
	adm := kadm.NewClient(n.newClient())
	var out []string
	quotas, err := adm.DescribeClientQuotas(ctx, false, nil)
	require.NoError(n.t, err)
	for _, q := range quotas {
		out = append(out, fmt.Sprintf("quota %v %v", q.Entity, q.Values))
	}
	scram, err := adm.DescribeUserSCRAMs(ctx)
	require.NoError(n.t, err)
	for _, s := range scram {
		out = append(out, fmt.Sprintf("scram %s %v", s.User, s.CredInfos))
	}
	out = append(out, n.dynamicConfigs(groupResource, "g")...)
	out = append(out, n.dynamicConfigs(clientMetricsResource, "m")...)
	slices.Sort(out)
	return slices.Compact(out)
}

// changeACLs creates two ACLs and deletes one of them.
func (n *node) changeACLs(name string) {
	n.t.Helper()
	ctx, cancel := n.timeoutContext()
	defer cancel()
	adm := kadm.NewClient(n.newClient())
	entries := func(names ...string) *kadm.ACLBuilder {
		return kadm.NewACLs().Allow("User:bob").AllowHosts("*").Topics(names...).ResourcePatternType(
			kadm.ACLPatternPrefixed,
		).Operations(kadm.OpRead)
	}
	created, err := adm.CreateACLs(ctx, entries(name, "gone"))
	require.NoError(n.t, err)
	for _, a := range created {
		require.NoError(n.t, a.Err)
	}
	deleted, err := adm.DeleteACLs(ctx, entries("gone"))
	require.NoError(n.t, err)
	require.Len(n.t, deleted[0].Deleted, 1)
	n.waitFor("ACL "+name, func() bool {
		all := n.describeACLs()
		return anyLineContains(all, name) && !anyLineContains(all, "gone")
	})
}

// describeACLs returns all ACLs as sorted lines.
func (n *node) describeACLs() (out []string) {
	n.t.Helper()
	ctx, cancel := n.timeoutContext()
	defer cancel()
	found, err := kadm.NewClient(n.newClient()).DescribeACLs(ctx,
		kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).
			Operations(kadm.OpAny).Allow().Deny().AllowHosts().DenyHosts())
	require.NoError(n.t, err)
	for _, filter := range found {
		require.NoError(n.t, filter.Err)
		for _, a := range filter.Described {
			out = append(out, fmt.Sprintf("%+v", a))
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// dynamicConfigs returns the dynamic configs of a resource as sorted lines.
func (n *node) dynamicConfigs(kind kmsg.ConfigResourceType, resource string) (out []string) {
	n.t.Helper()
	ctx, cancel := n.timeoutContext()
	defer cancel()
	req := kmsg.NewPtrDescribeConfigsRequest()
	r := kmsg.NewDescribeConfigsRequestResource()
	r.ResourceType, r.ResourceName = kind, resource
	req.Resources = append(req.Resources, r)
	resp, err := req.RequestWith(ctx, n.newClient())
	require.NoError(n.t, err)
	require.Zero(n.t, resp.Resources[0].ErrorCode)
	for _, c := range resp.Resources[0].Configs {
		if c.Value != nil &&
			c.Source != kmsg.ConfigSourceDefaultConfig &&
			c.Source != kmsg.ConfigSourceStaticBrokerConfig {
			out = append(out, fmt.Sprintf("config %v %s %s=%s source %v", kind, resource, c.Name, *c.Value, c.Source))
		}
	}
	slices.Sort(out) // Kafka returns configs in hash map order.
	return out
}
