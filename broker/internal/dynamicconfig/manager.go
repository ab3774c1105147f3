// Package dynamicconfig owns a node's current configuration. It validates and applies dynamic broker
// configs from the metadata log, and changed values from config providers. It corresponds to Apache
// Kafka's DynamicBrokerConfig.
package dynamicconfig

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"minikafka/broker/internal/components"
	"minikafka/broker/internal/network"
	"minikafka/broker/internal/tasks"
	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/health"
)

// Options configures a Manager.
type Options struct {
	NodeID int32
	// Config is the node's static configuration.
	Config *config.Values
	// Components holds the optional components of the node. The configs of the others are rejected.
	Components components.Linked
	// CheckStartup returns the error with which a node would fail to start with a static configuration.
	CheckStartup func(*config.Values) error
	// OnChange is called after each change, once Load returns the new configuration. The calls do not
	// overlap, and they block metadata updates.
	OnChange func()
	Logger   *slog.Logger
}

// Manager holds the node's configuration with the dynamic broker configs applied. Its methods are
// safe for concurrent use.
type Manager struct {
	opts    Options
	network *network.Server

	mu            sync.Mutex // Serializes changes of currentConfig.
	currentConfig atomic.Pointer[config.Values]
	// clusterConfigs holds the stored cluster-wide configs, which include the mirrors.
	clusterConfigs atomic.Pointer[map[string]string]
	unapplied      atomic.Int64
}

// NewManager returns a Manager whose current configuration is the static one.
func NewManager(opts Options) *Manager {
	m := &Manager{opts: opts}
	m.currentConfig.Store(opts.Config)
	m.clusterConfigs.Store(new(map[string]string))
	return m
}

// SetNetwork sets the server whose listeners the Manager validates and reconfigures. It must be
// called before Apply and Validate. It is separate from NewManager because the server needs Load.
func (m *Manager) SetNetwork(server *network.Server) { m.network = server }

// Load returns the current configuration.
func (m *Manager) Load() *config.Values { return m.currentConfig.Load() }

// TaskConfig returns the current configuration together with the cluster's mirrors.
func (m *Manager) TaskConfig() tasks.Config {
	return tasks.NewConfig(m.Load(), *m.clusterConfigs.Load())
}

// Unapplied returns the number of stored dynamic configs and listeners that are not in effect.
func (m *Manager) Unapplied() int64 { return m.unapplied.Load() }

// CheckHealth adds the number of unapplied configs to n.
func (m *Manager) CheckHealth(n *health.Node) { n.UnappliedConfigs = int(m.Unapplied()) }

// CheckStatic returns an error if the static configuration enables a feature that cannot run.
func (m *Manager) CheckStatic() error {
	if missing := m.opts.Components.Missing(tasks.Config{Values: m.opts.Config}); len(missing) > 0 {
		return missing[0]
	}
	return nil
}

// Apply is a metadata.Subscriber that applies changes to dynamic broker configs.
func (m *Manager) Apply(image *metadata.Image, delta *metadata.Delta) {
	m.mu.Lock()
	defer m.mu.Unlock()
	perBroker := metadata.Resource{Type: metadata.ResourceBroker, Name: strconv.Itoa(int(m.opts.NodeID))}
	clusterDefault := metadata.Resource{Type: metadata.ResourceBroker}
	_, changed := delta.Configs[perBroker]
	if _, ok := delta.Configs[clusterDefault]; !ok && !changed {
		return
	}
	old := m.clusterConfigs.Swap(new(image.Configs(clusterDefault)))
	if !changed && config.OnlySchemaIDsChanged(*old, image.Configs(clusterDefault)) {
		return
	}
	previous := m.currentConfig.Load()
	v := previous.ApplyStored(image.Configs(perBroker), image.Configs(clusterDefault), m.network.CheckStored)
	for _, f := range v.IgnoredDynamic() {
		m.opts.Logger.Error("ignoring stored dynamic config; correct or delete it", "name", f.Name, "reason", f.Reason)
	}
	static := config.Get(m.opts.Config, config.MinInsyncReplicas)
	n := config.Get(v, config.MinInsyncReplicas)
	isLowered := n < static && n != config.Get(previous, config.MinInsyncReplicas)
	if isLowered && !hasUnusedMinISR(image) {
		m.opts.Logger.Warn("a dynamic min.insync.replicas overrides this node's higher static value; change it with `minikafka config set`",
			"static", static, "dynamic", n)
	}
	m.applyConfig(v)
}

// applyConfig makes v the current configuration. The caller must hold mu.
func (m *Manager) applyConfig(v *config.Values) {
	m.currentConfig.Store(v)
	m.opts.OnChange()
	failed := m.network.Reconfigure()
	for _, err := range failed {
		m.opts.Logger.Error("failed to open listener; correct or delete the dynamic listeners config", "error", err)
	}
	// Another broker, or an earlier process with more components, may have accepted these configs.
	missing := m.opts.Components.Missing(m.TaskConfig())
	for _, err := range missing {
		m.opts.Logger.Error("ignoring stored dynamic config", "name", err.Name, "reason", err)
	}
	m.unapplied.Store(int64(len(v.IgnoredDynamic()) + len(failed) + len(missing)))
}

// Validate checks a proposed configuration against this node's files, ports and peers.
// touched names the configs in the request.
func (m *Manager) Validate(next *config.Values, touched []string, image *metadata.Image) error {
	if err := m.checkComponents(next, touched, image); err != nil {
		return err
	}
	if slices.Contains(touched, config.CordonedLogDirs.Name()) {
		if err := checkCordonedDirs(next); err != nil {
			return err
		}
	}
	if slices.Contains(touched, config.MaxConnectionsPerIPOverrides.Name()) {
		if err := network.CheckIPLimitOverrides(
			context.Background(), m.currentConfig.Load(), next, nodeHosts(next, image),
		); err != nil {
			return err
		}
	}
	if !slices.ContainsFunc(touched, config.IsListenerSetting) &&
		!config.ListenerSettingsDiffer(m.currentConfig.Load(), next) {
		return nil
	}
	// Each probe has its own timeout.
	return m.network.ValidateChange(context.Background(), next, touched, func(listener string) (addresses []string) {
		if listener == config.ControllerListener(next) {
			return config.QuorumServers(next)
		}
		for peer := range image.Brokers() {
			for _, e := range peer.Endpoints {
				if e.Name == listener && peer.ID != m.opts.NodeID && !peer.Fenced {
					addresses = append(addresses, net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))))
				}
			}
		}
		return addresses
	})
}

// checkComponents returns an error if a request enables a feature of a component that is not linked.
// A stored mirror can still be changed and deleted, so that an operator can remove it.
func (m *Manager) checkComponents(next *config.Values, touched []string, image *metadata.Image) error {
	stored := image.Configs(metadata.Resource{Type: metadata.ResourceBroker})
	added := map[string]string{}
	for _, name := range touched {
		if _, exists := stored[name]; !exists {
			added[name] = ""
		}
	}
	for _, err := range m.opts.Components.Missing(tasks.NewConfig(next, added)) {
		if slices.Contains(touched, err.Name) {
			return err
		}
	}
	return nil
}

// nodeHosts returns the distinct hosts of the registered brokers and the configured controllers.
func nodeHosts(v *config.Values, image *metadata.Image) (hosts []string) {
	for _, address := range config.QuorumServers(v) {
		host, _, _ := net.SplitHostPort(address)
		hosts = append(hosts, host)
	}
	for peer := range image.Brokers() {
		for _, e := range peer.Endpoints {
			hosts = append(hosts, e.Host)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// checkCordonedDirs returns an error if cordoned.log.dirs names a directory that is not in log.dirs.
func checkCordonedDirs(v *config.Values) error {
	absolute := func(dir string) string {
		path, _ := filepath.Abs(dir) // It fails only without a working directory.
		return path
	}
	for _, cordoned := range config.Get(v, config.CordonedLogDirs) {
		if cordoned != "*" &&
			!slices.ContainsFunc(config.Get(v, config.LogDirs), func(dir string) bool {
				return absolute(dir) == absolute(cordoned)
			}) {
			return fmt.Errorf("cordoned.log.dirs: %s is not in log.dirs", cordoned)
		}
	}
	return nil
}
