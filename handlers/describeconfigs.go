package handlers

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/metadata"
	"minikafka/protocol"
)

// DescribeConfigs v1-v4. Topics are described by any broker, BROKER and BROKER_LOGGER resources only by
// the broker that they name ("" is the default of all brokers). Keys that do not exist are left out
// without an error; an unknown resource type fails the whole request.

// mostDescribedBytes of an answer are enough for 10,000 topics. Resources beyond that are refused.
const mostDescribedBytes = 16 << 20

// describedBytes is about how long the answer is, rather longer.
func describedBytes(req *kmsg.DescribeConfigsRequest) (bytes int) {
	const config, ofTopic, ofBroker = 64, 40, 400 // bytes of a config, and how many configs a resource has
	for i := range req.Resources {
		r, configs := &req.Resources[i], ofTopic
		if r.ResourceType == kmsg.ConfigResourceTypeBroker {
			configs = ofBroker
		}
		if len(r.ConfigNames) > 0 {
			configs = min(configs, len(r.ConfigNames))
		}
		bytes += len(r.ResourceName) + configs*config
	}
	if req.IncludeSynonyms || req.IncludeDocumentation {
		bytes *= 4
	}
	return min(bytes, mostDescribedBytes*5/4) // refused resources have rows, too
}

// describedResources is an answer that is made while it is encoded: a row takes many times the memory of its bytes, and
// there may be one for every topic.
type describedResources struct {
	*kmsg.DescribeConfigsResponse // without rows
	asked                         []kmsg.DescribeConfigsRequestResource
	describe                      func(*kmsg.DescribeConfigsRequestResource) kmsg.DescribeConfigsResponseResource
	room                          int // bytes within which the answer is not copied
	codes                         map[int16]int
}

// ErrorCodes implements protocol.MadeWhileEncoded.
func (d *describedResources) ErrorCodes() map[int16]int { return d.codes }

// AppendTo implements kmsg.Response. It encodes an answer of one row for each, and cuts the row out.
func (d *describedResources) AppendTo(dst []byte) []byte {
	one := kmsg.DescribeConfigsResponse{Version: d.Version, Resources: make([]kmsg.DescribeConfigsResponseResource, 1)}
	const throttle = 4
	dst = append(dst, make([]byte, throttle)...)
	before, after := throttle+4, 0
	if d.IsFlexible() {
		before, after = throttle+1, 1 // the array's length and the tags
		dst = binary.AppendUvarint(dst, uint64(len(d.asked))+1)
	} else {
		dst = binary.BigEndian.AppendUint32(dst, uint32(len(d.asked)))
	}
	start, row := len(dst), []byte(nil)
	d.codes = map[int16]int{}
	for i := range d.asked {
		if len(dst)-start < mostDescribedBytes {
			one.Resources[0] = d.describe(&d.asked[i])
		} else {
			one.Resources[0] = undescribed(&d.asked[i], invalidRequest("Ask for fewer resources at once."))
		}
		d.codes[one.Resources[0].ErrorCode]++
		if one.Resources[0].ErrorCode == 0 && d.codes[0] == 2 { // for one row, and for refused ones, no room is made ahead
			dst = slices.Grow(dst, d.room)
		}
		row = one.AppendTo(row[:0])
		dst = append(dst, row[before:len(row)-after]...)
	}
	return append(dst, make([]byte, after)...)
}

type refusal = protocol.Refusal

func invalidRequest(text string) *refusal { return &refusal{Code: kerr.InvalidRequest, Text: text} }

func (h *Handlers) describeConfigs(
	_ context.Context, r *Request, req *kmsg.DescribeConfigsRequest,
) Answer {
	known := !slices.ContainsFunc(req.Resources, func(r kmsg.DescribeConfigsRequestResource) bool {
		return !isResourceType(r.ResourceType)
	})
	req.Resources = withFewRepeats(req.Resources, resourceOf)
	return Answer{Now: &describedResources{
		DescribeConfigsResponse: req.ResponseKind().(*kmsg.DescribeConfigsResponse),
		asked:                   req.Resources,
		room:                    describedBytes(req),
		describe: func(asked *kmsg.DescribeConfigsRequestResource) kmsg.DescribeConfigsResponseResource {
			if !known {
				return undescribed(asked, &refusal{Code: kerr.InvalidRequest, Text: kerr.InvalidRequest.Description})
			}
			if denied := r.refuseConfigs(opDescribeConfigs, asked.ResourceType, asked.ResourceName); denied != nil {
				return undescribed(asked, denied)
			}
			entries, err := h.describeResource(asked.ResourceType, asked.ResourceName)
			out := undescribed(asked, err)
			out.Configs = describedConfigs(entries, asked.ConfigNames, req)
			return out
		},
	}}
}

func resourceOf(r kmsg.DescribeConfigsRequestResource) metadata.Resource {
	return metadata.Resource{Type: int8(r.ResourceType), Name: r.ResourceName}
}

// undescribed is a resource's row without configs. err is a *refusal, or nil.
func undescribed(r *kmsg.DescribeConfigsRequestResource, err error) kmsg.DescribeConfigsResponseResource {
	out := kmsg.NewDescribeConfigsResponseResource()
	out.ResourceType, out.ResourceName = r.ResourceType, r.ResourceName
	text := ""
	if refused := (*refusal)(nil); errors.As(err, &refused) {
		out.ErrorCode, text = refused.Code.Code, refused.Text
	}
	out.ErrorMessage, out.Configs = &text, []kmsg.DescribeConfigsResponseResourceConfig{}
	return out
}

// refuseConfigs is why the client may not ask for a resource's configs, or change them; nil: it may.
func (r *Request) refuseConfigs(op kmsg.ACLOperation, kind kmsg.ConfigResourceType, name string) *refusal {
	switch {
	case kind == kmsg.ConfigResourceTypeTopic:
		if !r.Allow(op, onTopic, name) {
			return unauthorized(onTopic)
		}
	case kind == kmsg.ConfigResourceTypeGroupConfig:
		if !r.Allow(op, onGroup, name) {
			return unauthorized(onGroup)
		}
	case !r.allowCluster(op): // brokers, their loggers, client metrics
		return unauthorized(onCluster)
	}
	return nil
}

func isResourceType(t kmsg.ConfigResourceType) bool {
	switch t {
	case kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger,
		kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigResourceTypeGroupConfig:
		return true
	case kmsg.ConfigResourceTypeUnknown:
	}
	return false
}

// describeResource lists a resource's configs; the error is a *refusal.
func (h *Handlers) describeResource(t kmsg.ConfigResourceType, name string) ([]config.Entry, error) {
	values, image := h.Config(), h.Image()
	set := image.Configs(metadata.Resource{Type: int8(t), Name: name})
	switch t {
	case kmsg.ConfigResourceTypeTopic:
		if err := metadata.CheckTopicName(name); err != nil {
			return nil, &refusal{Code: kerr.InvalidTopicException, Text: err.Error()}
		}
		if image.TopicByName(name) == nil {
			return nil, &refusal{Code: kerr.UnknownTopicOrPartition}
		}
		return values.DescribeTopic(set), nil
	case kmsg.ConfigResourceTypeBroker:
		return h.describeBroker(values, name)
	case kmsg.ConfigResourceTypeBrokerLogger:
		return h.describeLoggers(name)
	case kmsg.ConfigResourceTypeClientMetrics:
		if name == "" {
			return nil, invalidRequest("Client metrics subscription name must not be empty")
		}
		return values.DescribeClientMetrics(set), nil
	case kmsg.ConfigResourceTypeGroupConfig:
		if name == "" {
			return nil, invalidRequest("Group name must not be empty")
		}
		return values.DescribeGroup(set), nil
	case kmsg.ConfigResourceTypeUnknown:
	}
	return nil, invalidRequest("Unsupported resource type: " + t.String())
}

func (h *Handlers) describeBroker(values *config.Values, name string) ([]config.Entry, error) {
	if name == "" {
		return values.DescribeDefaultBroker(), nil
	}
	id, err := brokerID(name)
	if err != nil {
		return nil, err
	}
	if id != h.NodeID {
		return nil, invalidRequest("Unexpected broker id, expected " + strconv.Itoa(int(h.NodeID)) +
			" or empty string, but received " + name)
	}
	return values.DescribeBroker(), nil
}

func brokerID(name string) (int32, error) {
	id, err := strconv.ParseInt(name, 10, 32)
	if err != nil {
		return 0, invalidRequest("Broker id must be an integer, but it is: " + name)
	}
	return int32(id), nil
}

// rootLogger is the one logger that there is: all packages write to it.
const rootLogger = "root"

type logLevel struct {
	name  string
	level slog.Level
}

// logLevels are Kafka's names, the most talkative first, and slog's levels.
func logLevels() []logLevel {
	return []logLevel{
		{"TRACE", slog.LevelDebug - 4},
		{"DEBUG", slog.LevelDebug},
		{"INFO", slog.LevelInfo},
		{"WARN", slog.LevelWarn},
		{"ERROR", slog.LevelError},
		{"FATAL", slog.LevelError + 4},
	}
}

func (h *Handlers) describeLoggers(name string) ([]config.Entry, error) {
	if name == "" {
		return nil, invalidRequest("Broker id must not be empty")
	}
	id, err := brokerID(name)
	if err != nil {
		return nil, err
	}
	if id != h.NodeID {
		return nil, invalidRequest("Unexpected broker id, expected " + strconv.Itoa(int(h.NodeID)) + " but received " + name)
	}
	level, none := "OFF", ""
	for _, l := range logLevels() {
		if h.Logger.Enabled(context.Background(), l.level) {
			level = l.name
			break
		}
	}
	return []config.Entry{{Name: rootLogger, Value: &level, Source: config.BrokerLoggerSource, Doc: &none}}, nil
}

// describedConfigs are the entries whose names were asked for (none: all), never a null array.
func describedConfigs(
	entries []config.Entry, names []string, req *kmsg.DescribeConfigsRequest,
) []kmsg.DescribeConfigsResponseResourceConfig {
	wanted := make(map[string]bool, len(names))
	for _, name := range names {
		wanted[name] = true
	}
	configs := []kmsg.DescribeConfigsResponseResourceConfig{}
	for _, e := range entries {
		if len(names) > 0 && !wanted[e.Name] {
			continue
		}
		c := kmsg.NewDescribeConfigsResponseResourceConfig()
		c.Name, c.Value = e.Name, e.Value
		c.ReadOnly, c.IsSensitive = e.ReadOnly, e.Sensitive
		c.Source, c.ConfigType = kmsg.ConfigSource(e.Source), kmsg.ConfigType(e.Type)
		if req.IncludeDocumentation {
			c.Documentation = e.Doc
		}
		c.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{}
		for _, s := range e.Synonyms {
			if req.IncludeSynonyms {
				c.ConfigSynonyms = append(c.ConfigSynonyms, kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{
					Name: s.Name, Value: s.Value, Source: kmsg.ConfigSource(s.Source),
				})
			}
		}
		configs = append(configs, c)
	}
	return configs
}
