package cli

import (
	"cmp"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"minikafka/cli/project"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/humanize"
)

// findControlAPI returns the control port of the directory's broker, or else the default one. It follows the rules
// of discovery.go.
func findControlAPI(cmd *cobra.Command) (controlAPI, error) {
	api := controlAPI{ctx: cmd.Context(), url: defaultControlURL}
	own, err := findProject(api.ctx, cmd.ErrOrStderr())
	if err != nil {
		return api, err
	}
	isReady := own != nil && own.State == project.Ready
	if isReady {
		api.url = cmp.Or(own.ControlURL, api.url)
	}
	var flags commonFlags
	if _, _, err := flags.clientConfig(); err != nil {
		return api, err
	}
	if err := api.checkSelectedBroker(); err != nil || own == nil || !flags.namesNoBroker {
		return api, err
	}
	if isReady && own.ControlURL == "" {
		return api, exitErrorf(exitUnavailable,
			"the broker of %s has no control port; start it without --http none, or with --control-port 0", own.Dir)
	}
	if isReady {
		return api, nil
	}
	nodes, err := api.listNodes()
	if err != nil {
		return api, err
	}
	return api, checkSubstitute(cmd.ErrOrStderr(), own, api.url, nodes[0].DataDir, func(other *project.Broker) bool {
		return other.ControlURL == api.url
	})
}

// controlledNode is an entry of the response to GET /nodes.
type controlledNode struct {
	Ports   []int32
	DataDir string
}

// listNodes returns at least one node.
func (api controlAPI) listNodes() (nodes []controlledNode, _ error) {
	resp, err := api.open(http.MethodGet, "/nodes", nil, requestTimeout)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	if json.NewDecoder(io.LimitReader(resp.Body, maxControlResponseBytes)).Decode(&nodes) != nil || len(nodes) == 0 {
		return nil, api.unexpectedResponse("/nodes", resp)
	}
	return nodes, nil
}

// checkSelectedBroker returns an error if the profile or the environment selects another broker than that of the
// control port. It sends no Kafka request, because the broker may be stopped.
func (api controlAPI) checkSelectedBroker() error {
	var flags commonFlags
	props, profile, err := flags.clientConfig()
	if props.IsReadOnly() {
		return properties.ErrReadOnly
	}
	if err != nil || flags.namesNoBroker {
		return err
	}
	nodes, err := api.listNodes()
	if err != nil {
		return err
	}
	var ports []int32
	for _, n := range nodes {
		ports = append(ports, n.Ports...)
	}
	s := &session{servers: props["bootstrap.servers"], profile: profile}
	for _, seed := range s.seeds() {
		host, port, _ := net.SplitHostPort(seed)
		number, _ := strconv.ParseInt(port, 10, 32)
		if slices.Contains(ports, int32(number)) && api.isThisHost(host) {
			return nil
		}
	}
	return usageError("%s is selected, but %s controls the broker on this host's port %s; nothing was changed\n%s",
		s.describeTarget(), api.url, humanize.IDs(ports, ", "), wrongURL)
}

// isThisHost reports whether a name or an address belongs to this host, which alone can bind it.
func (api controlAPI) isThisHost(host string) bool {
	probe, err := new(net.ListenConfig).ListenPacket(api.ctx, "udp", net.JoinHostPort(host, "0"))
	if err == nil {
		_ = probe.Close()
	}
	return err == nil
}
