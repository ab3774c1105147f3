package kafkatools

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Cluster is kafka-cluster.
func Cluster() *cobra.Command {
	id := func(f *pflag.FlagSet) { f.IntP("id", "i", 0, "the node's id") }
	return group("cluster", "The Kafka cluster tool.",
		subcommand("cluster-id", "Print the cluster's id", nil, printClusterID),
		subcommand("unregister", "Forget a broker that is stopped", id, unregisterBroker, "id"),
		subcommand("unregister-controller", "Forget a controller that is stopped", id, unregisterController, "id"),
		subcommand("list-endpoints", "List the addresses of brokers or controllers", func(f *pflag.FlagSet) {
			f.Bool("include-fenced-brokers", false, "brokers that are stopped or not yet ready, too")
		}, listEndpoints),
		subcommand("api-versions", "List the requests that each node answers", nil, printAPIVersions))
}

func printClusterID(l *line, a *admin) error {
	cluster, err := a.cluster(false)
	if err != nil {
		return err
	}
	l.printf("Cluster ID: %s\n", cluster.ClusterID)
	return nil
}

// cluster describes the brokers, or the controllers where those are asked.
func (a *admin) cluster(fenced bool) (*kmsg.DescribeClusterResponse, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = fenced
	if a.direct != nil {
		req.EndpointType = controllers
	}
	resp, err := ask[*kmsg.DescribeClusterResponse](a, req)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(resp.Brokers, func(a, b kmsg.DescribeClusterResponseBroker) int { return cmp.Compare(a.NodeID, b.NodeID) })
	return resp, refusal(resp.ErrorCode, resp.ErrorMessage)
}

func unregisterBroker(l *line, a *admin) error {
	req := kmsg.NewPtrUnregisterBrokerRequest()
	req.BrokerID = int32(l.number("id"))
	resp, err := ask[*kmsg.UnregisterBrokerResponse](a, req)
	if err != nil {
		return err
	}
	if err := refusal(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return err
	}
	l.printf("Broker %d is no longer registered.\n", req.BrokerID)
	return nil
}

func unregisterController(l *line, a *admin) error {
	req := kmsg.NewPtrUnregisterControllerRequest()
	req.ControllerID = int32(l.number("id"))
	resp, err := ask[*kmsg.UnregisterControllerResponse](a, req)
	if err != nil {
		return err
	}
	if err := refusal(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return err
	}
	l.printf("Controller %d is no longer registered.\n", req.ControllerID)
	return nil
}

func listEndpoints(l *line, a *admin) error {
	if a.direct != nil && l.has("include-fenced-brokers") {
		return fmt.Errorf("The option --include-fenced-brokers is only supported with --bootstrap-server option")
	}
	cluster, err := a.cluster(l.has("include-fenced-brokers"))
	if err != nil {
		return err
	}
	host, rack := 0, 0
	for _, b := range cluster.Brokers {
		host = max(host, len(b.Host))
		if b.Rack != nil {
			rack = max(rack, len(*b.Rack))
		}
	}
	if rack == 0 {
		rack = 10
	}
	state := func(fenced bool) string {
		if fenced {
			return "fenced"
		}
		return "unfenced"
	}
	row := func(id, address, port, where, state, kind string) {
		l.printf("%-10s %-*s %-10s %-*s ", id, host, address, port, rack, where)
		if a.direct == nil {
			l.printf("%-10s ", state)
		}
		l.printf("%-15s\n", kind)
	}
	row("ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE")
	kind := "broker"
	if a.direct != nil {
		kind = "controller"
	}
	for _, b := range cluster.Brokers {
		row(fmt.Sprint(b.NodeID), b.Host, fmt.Sprint(b.Port), orNull(b.Rack), state(b.IsFenced), kind)
	}
	return nil
}

// BrokerAPIVersions is kafka-broker-api-versions.
func BrokerAPIVersions() *cobra.Command {
	return command("broker-api-versions", "This tool helps to retrieve broker version information.", connection, asks(printAPIVersions, "bootstrap-server"))
}

func printAPIVersions(l *line, a *admin) error {
	cluster, err := a.cluster(false)
	if err != nil {
		return err
	}
	for _, node := range cluster.Brokers {
		var to asker = a.Broker(int(node.NodeID))
		if a.direct != nil && node.NodeID == cluster.ControllerID {
			to = a.direct
		}
		l.printf("%s:%d (id: %d rack: %s isFenced: %t) -> ", node.Host, node.Port, node.NodeID, orNull(node.Rack), node.IsFenced)
		req := kmsg.NewPtrApiVersionsRequest()
		req.ClientSoftwareName, req.ClientSoftwareVersion = "minikafka-tools", KafkaVersion
		resp, err := to.Request(a.ctx, req)
		if err != nil {
			l.printf("ERROR: %v\n", err)
			continue
		}
		l.printf("(\n\t%s\n)\n", strings.Join(apiVersions(resp.(*kmsg.ApiVersionsResponse).ApiKeys), ",\n\t"))
	}
	return nil
}

// betweenNodes are requests that clients do not send: only what a node answers of them is listed.
func betweenNodes() []int16 {
	return []int16{4, 5, 6, 7, 52, 53, 54, 56, 58, 59, 62, 63, 67, 70, 73, 82}
}

// apiVersions says of each request which versions the node answers, and which a client of KafkaVersion takes.
func apiVersions(answered []kmsg.ApiVersionsResponseApiKey) []string {
	versions := map[int16]kmsg.ApiVersionsResponseApiKey{}
	for _, k := range answered {
		versions[k.ApiKey] = k
	}
	renamed := strings.NewReplacer("SASL", "Sasl", "ACLs", "Acls", "SCRAM", "Scram", "ProducerID", "ProducerId", "PartitionAssignments", "PartitionReassignments")
	var list []string
	for key := range int16(kmsg.MaxKey + 1) {
		name := renamed.Replace(kmsg.NameForKey(key))
		v, ok := versions[key]
		if !ok {
			if !slices.Contains(betweenNodes(), key) {
				list = append(list, fmt.Sprintf("%s(%d): UNSUPPORTED", name, key))
			}
			continue
		}
		span := fmt.Sprint(v.MinVersion)
		if v.MaxVersion != v.MinVersion {
			span += fmt.Sprintf(" to %d", v.MaxVersion)
		}
		usable := fmt.Sprintf("usable: %d", min(v.MaxVersion, kmsg.RequestForKey(key).MaxVersion()))
		if kmsg.RequestForKey(key).MaxVersion() < v.MinVersion {
			usable = "unusable: node too new"
		}
		list = append(list, fmt.Sprintf("%s(%d): %s [%s]", name, key, span, usable))
		delete(versions, key)
	}
	for _, key := range slices.Sorted(maps.Keys(versions)) {
		list = append(list, fmt.Sprintf("UNKNOWN(%d): %d to %d", key, versions[key].MinVersion, versions[key].MaxVersion))
	}
	return list
}
