package handlers

import (
	"context"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

// handleListConfigResources serves ListConfigResources v0-v1, which lists the resources for
// DescribeConfigs. v0 lists only client metrics.
func (h *Handlers) handleListConfigResources(
	_ context.Context, _ *Request, req *kmsg.ListConfigResourcesRequest,
) Result {
	resp := req.ResponseKind().(*kmsg.ListConfigResourcesResponse)
	resp.ConfigResources = []kmsg.ListConfigResourcesResponseConfigResource{}
	all := []kmsg.ConfigResourceType{
		kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger,
		kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigResourceTypeGroupConfig,
	}
	for _, kind := range req.ResourceTypes {
		if !slices.Contains(all, kmsg.ConfigResourceType(kind)) {
			resp.ErrorCode = kerr.UnsupportedVersion.Code
			return Result{Response: resp}
		}
	}

	image := h.Image()
	for _, kind := range all {
		wanted := len(req.ResourceTypes) == 0 || slices.Contains(req.ResourceTypes, int8(kind))
		if req.Version == 0 {
			wanted = kind == kmsg.ConfigResourceTypeClientMetrics
		}
		if !wanted {
			continue
		}
		for _, name := range configResourceNames(image, kind) {
			resp.ConfigResources = append(resp.ConfigResources, kmsg.ListConfigResourcesResponseConfigResource{
				Name: name,
				Type: int8(kind),
			})
		}
	}
	return Result{Response: resp}
}

// configResourceNames returns the sorted resource names of a type. Groups and client metrics are
// listed only if they have configs.
func configResourceNames(image *metadata.Image, kind kmsg.ConfigResourceType) (names []string) {
	switch kind { //nolint:exhaustive // the default case handles all other types
	case kmsg.ConfigResourceTypeTopic:
		for t := range image.Topics() {
			names = append(names, t.Name)
		}
	case kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger:
		for b := range image.Brokers() {
			names = append(names, strconv.Itoa(int(b.ID)))
		}
	default:
		for r := range image.ConfigResources() {
			if r.Type == int8(kind) {
				names = append(names, r.Name)
			}
		}
	}

	slices.Sort(names)
	return names
}
