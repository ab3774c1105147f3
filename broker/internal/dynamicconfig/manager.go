package broker

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"

	"minikafka/broker/internal/network"
	"minikafka/config"
	"minikafka/metadata"
)

// applyDynamicConfig is a metadata.Subscriber that applies changes to dynamic broker configs.
func (b *Broker) applyDynamicConfig(image *metadata.Image, delta *metadata.Delta) {
	perBroker := metadata.Resource{Type: metadata.ResourceBroker, Name: strconv.Itoa(int(b.nodeID))}
	clusterDefault := metadata.Resource{Type: metadata.ResourceBroker}
	_, changed := delta.Configs[perBroker]
	if _, ok := delta.Configs[clusterDefault]; !ok && !changed {
		return
	}
	b.configMu.Lock()
	defer b.configMu.Unlock()
	b.tasks.clusterConfigs.Store(new(image.Configs(clusterDefault)))
	previous := b.currentConfig.Load()
	v := previous.ApplyStored(image.Configs(perBroker), image.Configs(clusterDefault), b.network.CheckStored)
	for _, f := range v.IgnoredDynamic() {
		b.opts.Logger.Error("ignoring stored dynamic config; correct or delete it", "name", f.Name, "reason", f.Reason)
	}
	if static, n := config.Get(b.opts.Config, config.MinInsyncReplicas), config.Get(v, config.MinInsyncReplicas); n < static &&
		n != config.Get(previous, config.MinInsyncReplicas) {
		b.opts.Logger.Warn("a dynamic min.insync.replicas overrides this node's higher static value; a new cluster takes it from the controller",
			"static", static, "dynamic", n)
	}
	b.applyConfig(v)
}

// applyConfig makes v the current configuration. The caller must hold configMu.
func (b *Broker) applyConfig(v *config.Values) {
	b.currentConfig.Store(v)
	b.store.SetCleanerConfig(cleanerConfig(v))
	b.store.SetScrubConfig(scrubConfig(v))
	if l := b.lifecycle.Load(); l != nil {
		l.RefreshCordonedDirs()
	}
	failed := b.network.Reconfigure()
	for _, err := range failed {
		b.opts.Logger.Error("failed to open listener; correct or delete the dynamic listeners config", "error", err)
	}
	b.unappliedConfigs.Store(int64(len(v.IgnoredDynamic()) + len(failed)))
	b.updateDynamicTasks()
}

// validateDynamicConfig checks a proposed configuration against this node's files, ports and peers.
// touched names the configs in the request.
func (b *Broker) validateDynamicConfig(next *config.Values, touched []string, image *metadata.Image) error {
	if slices.Contains(touched, config.CordonedLogDirs.Name()) {
		if err := checkCordonedDirs(next); err != nil {
			return err
		}
	}
	if slices.Contains(touched, config.MaxConnectionsPerIPOverrides.Name()) {
		if err := network.CheckIPLimitOverrides(context.Background(), b.currentConfig.Load(), next, nodeHosts(next, image)); err != nil {
			return err
		}
	}
	if !slices.ContainsFunc(touched, config.IsListenerSetting) && !config.ListenerSettingsDiffer(b.currentConfig.Load(), next) {
		return nil
	}
	// Each probe has its own timeout.
	return b.network.ValidateChange(context.Background(), next, touched, func(listener string) (addresses []string) {
		if listener == config.ControllerListener(next) {
			return config.QuorumServers(next)
		}
		for peer := range image.Brokers() {
			for _, e := range peer.Endpoints {
				if e.Name == listener && peer.ID != b.nodeID && !peer.Fenced {
					addresses = append(addresses, net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))))
				}
			}
		}
		return addresses
	})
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
		if cordoned != "*" && !slices.ContainsFunc(config.Get(v, config.LogDirs), func(dir string) bool { return absolute(dir) == absolute(cordoned) }) {
			return fmt.Errorf("cordoned.log.dirs: %s is not in log.dirs", cordoned)
		}
	}
	return nil
}
