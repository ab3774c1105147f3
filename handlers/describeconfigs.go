package handlers

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
	"minikafka/protocol"
)

// This file implements DescribeConfigs v0-v4. Any broker describes topics, but only the named
// broker describes BROKER and BROKER_LOGGER resources; an empty name means the cluster default.
// Unknown keys are omitted, and an unknown resource type fails the whole request.

// maxDescribeConfigsBytes limits the response size, allowing about 10,000 topics. Further resources
// are rejected.
const maxDescribeConfigsBytes = 16 << 20

// estimateDescribeConfigsBytes returns a conservative estimate of the response size.
func estimateDescribeConfigsBytes(image *metadata.Image, req *kmsg.DescribeConfigsRequest) (bytes int) {
	// Assume these typical values for the bytes per config and the configs per topic and broker.
	const (
		configBytes   = 64
		topicConfigs  = 40
		brokerConfigs = 400
	)
	for i := range req.Resources {
		r := &req.Resources[i]
		configs := topicConfigs
		if r.ResourceType == kmsg.ConfigResourceTypeBroker {
			configs = brokerConfigs
		}
		if len(r.ConfigNames) > 0 {
			configs = min(configs, len(r.ConfigNames))
		}
		bytes += len(r.ResourceName) + configs*configBytes
		for _, value := range image.Configs(toConfigResource(*r)) {
			bytes += len(value)
		}
	}

	if req.IncludeSynonyms || req.IncludeDocumentation {
		bytes *= 4
	}

	// Allow 25% over the limit for the error entries of the resources that do not fit.
	return min(bytes, maxDescribeConfigsBytes*5/4)
}

// lazyDescribeConfigsResponse builds each entry during encoding. A decoded entry is many times its
// encoded size, and a request may cover every topic.
type lazyDescribeConfigsResponse struct {
	// The embedded response has no Resources; AppendTo generates them.
	*kmsg.DescribeConfigsResponse
	requested []kmsg.DescribeConfigsRequestResource
	describe  func(*kmsg.DescribeConfigsRequestResource) kmsg.DescribeConfigsResponseResource
	sizeHint  int // Bytes to preallocate for encoding.
	codes     map[int16]int
}

// ErrorCodes implements protocol.LazyResponse.
func (d *lazyDescribeConfigsResponse) ErrorCodes() map[int16]int { return d.codes }

// AppendTo implements kmsg.Response. It encodes a single-entry response for each resource and
// copies out the entry's bytes.
func (d *lazyDescribeConfigsResponse) AppendTo(dst []byte) []byte {
	single := kmsg.DescribeConfigsResponse{
		Version:   d.Version,
		Resources: make([]kmsg.DescribeConfigsResponseResource, 1),
	}

	// Write the response's own prefix: a zero throttle time and the array length. prefixBytes and
	// suffixBytes surround the entry in a single-entry response.
	const throttleBytes = 4
	dst = append(dst, make([]byte, throttleBytes)...)
	prefixBytes := throttleBytes + 4
	suffixBytes := 0
	if d.IsFlexible() {
		prefixBytes = throttleBytes + 1
		suffixBytes = 1 // The empty tagged fields.
		dst = binary.AppendUvarint(dst, uint64(len(d.requested))+1)
	} else {
		dst = binary.BigEndian.AppendUint32(dst, uint32(len(d.requested)))
	}

	start := len(dst)
	entry := []byte{}
	d.codes = map[int16]int{}
	for i := range d.requested {
		if len(dst)-start < maxDescribeConfigsBytes {
			single.Resources[0] = d.describe(&d.requested[i])
		} else {
			single.Resources[0] = newDescribeConfigsResult(
				&d.requested[i], invalidRequest("The response is too large. Request fewer resources at a time."),
			)
		}

		var err error
		entry, err = protocol.AppendResponseBody(entry[:0], &single)
		if err != nil {
			// Only dynamic configs are limited in length.
			tooLong := invalidRequest("A config value is longer than 32767 bytes. Request the other configs by name.")
			single.Resources[0] = newDescribeConfigsResult(&d.requested[i], tooLong)
			entry = single.AppendTo(entry)
		}

		d.codes[single.Resources[0].ErrorCode]++
		// Preallocate only at the second successful entry, to keep small and failed responses
		// cheap.
		if single.Resources[0].ErrorCode == 0 && d.codes[0] == 2 {
			dst = slices.Grow(dst, d.sizeHint)
		}
		dst = append(dst, entry[prefixBytes:len(entry)-suffixBytes]...)
	}
	return append(dst, make([]byte, suffixBytes)...)
}

type apiError = protocol.APIError

func invalidRequest(text string) *apiError { return &apiError{Code: kerr.InvalidRequest, Text: text} }

// handleDescribeConfigs returns a response that describes each resource while it is being encoded.
func (h *Handlers) handleDescribeConfigs(
	_ context.Context, r *Request, req *kmsg.DescribeConfigsRequest,
) Result {
	hasUnknownType := slices.ContainsFunc(req.Resources, func(r kmsg.DescribeConfigsRequestResource) bool {
		return !isConfigResourceType(r.ResourceType)
	})
	describe := func(requested *kmsg.DescribeConfigsRequestResource) kmsg.DescribeConfigsResponseResource {
		if hasUnknownType {
			return newDescribeConfigsResult(requested, invalidRequest(kerr.InvalidRequest.Description))
		}
		return h.describeRequestedResource(r, req, requested)
	}

	req.Resources = limitDuplicates(req.Resources, toConfigResource)
	return Result{Response: &lazyDescribeConfigsResponse{
		DescribeConfigsResponse: req.ResponseKind().(*kmsg.DescribeConfigsResponse),
		requested:               req.Resources,
		sizeHint:                estimateDescribeConfigsBytes(h.Image(), req),
		describe:                describe,
	}}
}

// describeRequestedResource authorizes one resource of req and returns its response entry.
func (h *Handlers) describeRequestedResource(
	r *Request, req *kmsg.DescribeConfigsRequest, requested *kmsg.DescribeConfigsRequestResource,
) kmsg.DescribeConfigsResponseResource {
	denied := r.authorizeConfigResource(opDescribeConfigs, requested.ResourceType, requested.ResourceName)
	if denied != nil {
		return newDescribeConfigsResult(requested, denied)
	}
	entries, err := h.describeResource(requested.ResourceType, requested.ResourceName)
	out := newDescribeConfigsResult(requested, err)
	out.Configs = toResponseConfigs(entries, requested.ConfigNames, req)
	out.Configs = append(out.Configs, toResponseConfigs(h.describeMirrorConfigs(requested), nil, req)...)
	return out
}

func toConfigResource(r kmsg.DescribeConfigsRequestResource) metadata.Resource {
	return metadata.Resource{Type: int8(r.ResourceType), Name: r.ResourceName}
}

// newDescribeConfigsResult returns a resource's entry without configs. err is an *apiError or nil.
func newDescribeConfigsResult(r *kmsg.DescribeConfigsRequestResource, err error) kmsg.DescribeConfigsResponseResource {
	out := kmsg.NewDescribeConfigsResponseResource()
	out.ResourceType = r.ResourceType
	out.ResourceName = r.ResourceName
	text := ""
	var rejected *apiError
	if errors.As(err, &rejected) {
		out.ErrorCode = rejected.Code.Code
		text = rejected.Text
	}
	out.ErrorMessage = &text
	out.Configs = []kmsg.DescribeConfigsResponseResourceConfig{}
	return out
}

// authorizeConfigResource returns an error unless the client may perform op on the resource's
// configs.
func (r *Request) authorizeConfigResource(op kmsg.ACLOperation, kind kmsg.ConfigResourceType, name string) *apiError {
	switch {
	case kind == kmsg.ConfigResourceTypeTopic:
		if !r.Authorize(op, resourceTopic, name) {
			return authorizationError(resourceTopic)
		}
	case kind == kmsg.ConfigResourceTypeGroupConfig:
		if !r.Authorize(op, resourceGroup, name) {
			return authorizationError(resourceGroup)
		}
	case !r.authorizeCluster(op): // Brokers, broker loggers and client metrics use the cluster ACL.
		return authorizationError(resourceCluster)
	}
	return nil
}

func isConfigResourceType(t kmsg.ConfigResourceType) bool {
	switch t {
	case kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger,
		kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigResourceTypeGroupConfig:
		return true
	case kmsg.ConfigResourceTypeUnknown:
	}
	return false
}

// describeResource returns a resource's configs. Its error is an *apiError.
func (h *Handlers) describeResource(kind kmsg.ConfigResourceType, name string) ([]config.Entry, error) {
	values := h.Config()
	image := h.Image()
	dynamic := image.Configs(metadata.Resource{Type: int8(kind), Name: name})
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		if err := metadata.CheckTopicName(name); err != nil {
			return nil, &apiError{Code: kerr.InvalidTopicException, Text: err.Error()}
		}
		if image.TopicByName(name) == nil {
			return nil, &apiError{Code: kerr.UnknownTopicOrPartition}
		}
		return values.DescribeTopic(dynamic), nil
	case kmsg.ConfigResourceTypeBroker:
		return h.describeBroker(values, name)
	case kmsg.ConfigResourceTypeBrokerLogger:
		return h.describeLoggers(name)
	case kmsg.ConfigResourceTypeClientMetrics:
		if name == "" {
			return nil, invalidRequest("Client metrics subscription name must not be empty")
		}
		return values.DescribeClientMetrics(dynamic), nil
	case kmsg.ConfigResourceTypeGroupConfig:
		if name == "" {
			return nil, invalidRequest("Group name must not be empty")
		}
		return values.DescribeGroup(dynamic), nil
	case kmsg.ConfigResourceTypeUnknown:
	}
	return nil, invalidRequest("Unsupported resource type: " + kind.String())
}

func (h *Handlers) describeBroker(values *config.Values, name string) ([]config.Entry, error) {
	if name == "" {
		return values.DescribeDefaultBroker(), nil
	}
	id, err := parseBrokerID(name)
	if err != nil {
		return nil, err
	}
	if id != h.NodeID {
		return nil, invalidRequest("Unexpected broker id, expected " + strconv.Itoa(int(h.NodeID)) +
			" or empty string, but received " + name)
	}
	entries := values.DescribeBroker()
	// Apache Kafka hides this value, like that of every config of a plugin. Admin tools need it to tell whether a
	// change of the ACLs opens a resource.
	isDefaultAccess := func(e config.Entry) bool { return e.Name == config.AllowEveryoneIfNoACLFound }
	if i := slices.IndexFunc(entries, isDefaultAccess); i >= 0 {
		entries[i].Sensitive = false
		entries[i].Value = new(strconv.FormatBool(security.AllowsEveryoneIfNoACL(values)))
	}
	return entries, nil
}

func parseBrokerID(name string) (int32, error) {
	id, err := strconv.ParseInt(name, 10, 32)
	if err != nil {
		return 0, invalidRequest("Broker id must be an integer, but it is: " + name)
	}
	return int32(id), nil
}

// toResponseConfigs converts the entries with the given names, or all if names is empty. It never
// returns nil.
func toResponseConfigs(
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
		c.Name = e.Name
		c.Value = e.Value
		c.ReadOnly = e.ReadOnly
		c.IsSensitive = e.Sensitive
		c.Source = kmsg.ConfigSource(e.Source)
		c.IsDefault = e.Source == config.DefaultSource // Version 0 has this field instead of Source.
		c.ConfigType = kmsg.ConfigType(e.Type)
		if req.IncludeDocumentation {
			c.Documentation = e.Doc
		}

		c.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{}
		if req.IncludeSynonyms {
			for _, s := range e.Synonyms {
				c.ConfigSynonyms = append(c.ConfigSynonyms, kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{
					Name: s.Name, Value: s.Value, Source: kmsg.ConfigSource(s.Source),
				})
			}
		}
		configs = append(configs, c)
	}
	return configs
}
