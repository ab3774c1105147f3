package cli

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"runtime"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/config"
	"minikafka/internal/kclient"
)

// bundleSection is one file of the archive that "doctor --bundle" writes.
type bundleSection struct {
	name string
	read func() (any, error)
}

// bundleSections returns the contents of a bundle. They must not include records, credentials, client
// properties or other data that applications choose freely, such as the values of locks.
func (s *session) bundleSections() []bundleSection {
	return []bundleSection{
		{"cluster", func() (any, error) { return s.Overview(s.ctx) }},
		{"quorum", func() (any, error) { return s.Quorum(s.ctx) }},
		{"topics", func() (any, error) { return s.Topics(s.ctx, "", true) }},
		{"partitions", s.readBundlePartitions},
		{"groups", func() (any, error) { return s.Groups(s.ctx) }},
		{"transactions", func() (any, error) { return s.Transactions(s.ctx) }},
		{"configs", s.readBundleConfigs},
		{"events", func() (any, error) { return s.Events(s.ctx) }},
		{"history", func() (any, error) { return s.History(s.ctx, admin.HistoryQuery{}) }},
	}
}

// bundleEntry is the content of one file of a bundle.
type bundleEntry struct {
	Result     any      `json:"result,omitempty"`
	Error      string   `json:"error,omitempty"`
	Incomplete []string `json:"incomplete,omitempty"`
}

// writeBundle creates a gzip-compressed tar archive at path, which must not exist. It includes the
// outcome of the doctor's checks. A section that fails holds its error, because a bundle is needed most
// when the cluster is unhealthy.
func (s *session) writeBundle(path, version string, checks []checkResult, checkErr error) error {
	sections := append([]bundleSection{
		{"version", func() (any, error) {
			return map[string]string{"client": version, "platform": runtime.GOOS + "/" + runtime.GOARCH}, nil
		}},
		{"doctor", func() (any, error) { return checks, checkErr }},
	}, s.bundleSections()...)
	var data bytes.Buffer
	compressor := gzip.NewWriter(&data)
	archive := tar.NewWriter(compressor)
	for _, section := range sections {
		text, err := json.MarshalIndent(s.readBundleSection(section), "", "  ")
		if err != nil {
			return err
		}
		text = append(redactURLs(text), '\n')
		name := "minikafka-bundle/" + section.name + ".json"
		header := &tar.Header{Name: name, Mode: 0o600, Size: int64(len(text)), ModTime: time.Now()}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(text); err != nil {
			return err
		}
	}
	if err := errors.Join(archive.Close(), compressor.Close()); err != nil {
		return err
	}
	return writeNewFile(path, &data)
}

// writeNewFile creates a file that must not exist. It removes the file on error, so that a retry can succeed.
func writeNewFile(path string, content io.Reader) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	err = errors.Join(err, file.Close())
	if err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

func (s *session) readBundleSection(section bundleSection) (entry bundleEntry) {
	defer s.ClearGaps()
	err := s.withTimeout(requestTimeout, func() (err error) {
		entry.Result, err = section.read()
		return err
	})
	entry.Incomplete = append(s.Gaps().Messages(), s.Gaps().Omissions()...)
	if err != nil {
		entry.Result = nil
		entry.Error = admin.ErrorMessage(err)
	}
	return entry
}

// redactURLs removes everything but the host from the HTTP URLs in JSON text. Error messages can quote
// URLs, whose user, path and query may hold credentials.
func redactURLs(text []byte) []byte {
	url := regexp.MustCompile(`(?i)(https?://)(?:[^\s"/]*@)?([^\s"/?#\\]*)(?:[^\s"\\]|\\u[0-9a-f]{4})*`)
	return url.ReplaceAll(text, []byte("$1$2"))
}

type bundlePartition struct {
	Topic       string  `json:"topic"`
	Partition   int32   `json:"partition"`
	Leader      int32   `json:"leader"`
	LeaderEpoch int32   `json:"leaderEpoch"`
	Replicas    []int32 `json:"replicas"`
	ISR         []int32 `json:"isr"`
}

func (s *session) readBundlePartitions() (any, error) {
	m, err := s.Metadata(s.ctx)
	all := []bundlePartition{}
	for _, t := range m.Topics.Sorted() {
		for _, p := range t.Partitions.Sorted() {
			all = append(all, bundlePartition{p.Topic, p.Partition, p.Leader, p.LeaderEpoch, p.Replicas, p.ISR})
		}
	}
	return all, err
}

// readBundleConfigs returns the configs that are set on topics and the broker configs that differ from
// their defaults, by resource.
func (s *session) readBundleConfigs() (any, error) {
	m, err := s.Metadata(s.ctx)
	if err != nil {
		return nil, err
	}
	all := map[string]map[string]string{}
	add := func(subject string, scope config.Scope, entries []kmsg.DescribeConfigsResponseResourceConfig, err error) {
		if err != nil {
			s.RecordGaps(admin.Gap{Action: "read the configs of", Subject: subject, Cause: admin.ErrorMessage(err)})
			return
		}
		all[subject] = bundleConfigValues(scope, entries)
	}
	var queries []kclient.ConfigQuery
	for _, name := range m.Topics.Names() {
		queries = append(queries, kclient.ConfigQuery{Resource: kclient.TopicResource(name)})
	}
	results, err := kclient.DescribeConfigs(s.ctx, s.client, queries...)
	if err != nil {
		add("the topics", config.TopicScope, nil, err)
	}
	for _, r := range results {
		add("topic "+r.Name, config.TopicScope, r.Entries, r.Err)
	}
	for _, id := range m.Brokers.NodeIDs() {
		broker := kclient.WithTimeout(kclient.Broker(s.client, id), retryTimeout)
		r, err := kclient.DescribeResource(s.ctx, broker, kclient.ConfigQuery{Resource: kclient.BrokerResource(id)})
		add(fmt.Sprint("broker ", id), config.BrokerScope, r.Entries, err)
	}
	return all, nil
}

func bundleConfigValues(scope config.Scope, entries []kmsg.DescribeConfigsResponseResourceConfig) map[string]string {
	values := map[string]string{}
	for i := range entries {
		e := &entries[i]
		isInherited := scope == config.TopicScope && e.Source != kmsg.ConfigSourceDynamicTopicConfig
		if e.Source == kmsg.ConfigSourceDefaultConfig || isInherited {
			continue
		}
		values[e.Name] = "[redacted]"
		if !e.IsSensitive && isShareableConfig(config.Lookup(scope, e.Name)) {
			values[e.Name] = *cmp.Or(e.Value, new(""))
		}
	}
	return values
}

// isShareableConfig reports whether a config cannot hold a secret. The broker's sensitive flag does not
// suffice, because any free-form value can embed one. d is nil for an unknown config.
func isShareableConfig(d *config.Definition) bool {
	if d == nil {
		return false
	}
	_, isEnum := d.Validator.(config.OneOf)
	scalars := []config.Type{config.Boolean, config.Short, config.Int, config.Long, config.Double}
	return isEnum || slices.Contains(scalars, d.Type) || slices.Contains([]string{
		"advertised.listeners", "broker.rack", "cleanup.policy", "controller.listener.names",
		"controller.quorum.bootstrap.servers", "controller.quorum.voters", "inter.broker.listener.name",
		"listener.security.protocol.map", "listeners", "log.cleanup.policy", "log.dir", "log.dirs",
		"metadata.log.dir", "process.roles", "sasl.enabled.mechanisms",
	}, d.Name)
}
